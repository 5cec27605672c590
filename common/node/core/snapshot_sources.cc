#include "common/node/core/snapshot_sources.h"

#include <algorithm>
#include <map>
#include <string>
#include <tuple>

namespace coppice::node {

std::vector<api::Url> SnapshotSources(const replica::Registry::Nodes& nodes,
                                      const replica::Registration& self, NodeId leader,
                                      const std::vector<api::Url>& neighbors) {
  std::multimap<std::tuple<bool, bool, bool>, api::Url> ranked;
  for (const auto& [id, node] : nodes) {
    const replica::Registration& other = node.registration;
    if (id == self.id || other.role == NodeRole::kProxy) continue;
    const bool far = !self.zone.empty() && other.zone != self.zone;
    for (const std::string& text : other.peer_urls) {
      const auto url = api::ParseUrl("peer", text);
      if (url.ok())
        ranked.emplace(std::tuple(id == leader, far, other.role == NodeRole::kVoter), *url);
    }
  }
  std::vector<api::Url> all;
  all.reserve(ranked.size() + neighbors.size());
  for (const auto& [rank, url] : ranked) all.push_back(url);
  for (const api::Url& url : neighbors) {
    if (std::find(all.begin(), all.end(), url) == all.end()) all.push_back(url);
  }
  return all;
}

}  // namespace coppice::node
