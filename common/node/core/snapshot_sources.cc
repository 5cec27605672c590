#include "common/node/core/snapshot_sources.h"

#include <cstddef>
#include <tuple>

#include "common/base/rng.h"

namespace coppice::node {

void SnapshotSources::SetStatus(const api::Url& url, const replica::NodeState& status) {
  statuses_[{url.host, url.port}] = status;
  if (status.leader == NodeId() || status.term < leader_term_) return;
  known_.leader = status.leader;
  leader_term_ = status.term;
}

bool SnapshotSources::IsReady(const api::Url& url) const {
  const auto found = statuses_.find({url.host, url.port});
  return found != statuses_.end() && found->second.ready && !found->second.draining;
}

// Lists each address once. A neighbor may be a registered node under another name.
std::vector<SnapshotSources::Source> SnapshotSources::All() const {
  std::vector<Source> all;
  std::map<Address, std::size_t> positions;
  const auto add = [&](const api::Url& url, NodeId id) {
    const auto [position, is_new] = positions.emplace(Address(url.host, url.port), all.size());
    if (is_new) all.emplace_back();
    const auto status = statuses_.find(position->first);
    if (status != statuses_.end() && status->second.id != NodeId()) id = status->second.id;
    all[position->second] = {url, id};
  };
  for (const api::Url& url : known_.neighbors) add(url, NodeId());
  for (const auto& [id, node] : nodes_) {
    if (id == known_.self.id || node.registration.role == NodeRole::kProxy) continue;
    for (const std::string& text : node.registration.peer_urls) {
      if (const auto url = api::ParseUrl("peer", text); url.ok()) add(*url, id);
    }
  }
  std::erase_if(all, [this](const Source& source) {
    const auto node = nodes_.find(source.id);
    const bool learner =
        node != nodes_.end() && node->second.registration.role == NodeRole::kLearner;
    return source.id == known_.self.id || (learner && known_.self.role == NodeRole::kVoter);
  });
  return all;
}

std::vector<api::Url> SnapshotSources::Ordered(Unknown unknown) const {
  const std::string& zone = known_.self.zone;
  std::multimap<std::tuple<bool, bool, bool, bool, bool, std::uint64_t>, api::Url> ranked;
  for (const auto& [url, id] : All()) {
    const auto node = nodes_.find(id);
    const bool registered = node != nodes_.end();
    const bool has_status = statuses_.contains({url.host, url.port});
    const bool unready = has_status && !IsReady(url);
    const bool leads = id != NodeId() && id == known_.leader;
    const bool silent = !has_status && unknown == Unknown::kAfterReady;
    const bool far = !zone.empty() && (!registered || node->second.registration.zone != zone);
    const bool voter = !registered || node->second.registration.role == NodeRole::kVoter;
    const std::uint64_t draw = Rng(seed_, id == NodeId() ? ranked.size() : id.value()).Next();
    ranked.emplace(std::tuple(unready, leads, silent, far, voter, draw), url);
  }
  std::vector<api::Url> urls;
  urls.reserve(ranked.size());
  for (const auto& [rank, url] : ranked) urls.push_back(url);
  return urls;
}

}  // namespace coppice::node
