#include "common/links/member_urls.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/advertised_urls.h"
#include "common/api/via.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"

namespace coppice::links {
namespace {

using api::MayBeWeaker;

struct PublishedUrl {
  NodeId node;
  std::string_view url;
  ListenerDefault read_default;
};

std::vector<PublishedUrl> UrlsOfTier(const std::vector<const replica::Registration*>& nodes,
                                     NodeRole tier) {
  std::vector<PublishedUrl> urls;
  for (const replica::Registration* node : nodes) {
    if (node->role != tier) continue;
    const std::size_t count = node->client_urls.size();
    ListenerDefault assumed;
    if (count > 1) assumed.mode = ReadMode::kSerializable;
    for (std::size_t i = 0; i < count; ++i) {
      const bool published = node->read_defaults.size() == count;
      urls.push_back(
          {node->id, node->client_urls[i], published ? node->read_defaults[i] : assumed});
    }
  }
  return urls;
}

void KeepSameVia(std::vector<PublishedUrl>& urls, const ListenerDefault& asked) {
  const auto other = [&](const PublishedUrl& each) {
    return api::ViaOf(each.read_default) != api::ViaOf(asked);
  };
  if (!std::all_of(urls.begin(), urls.end(), other)) std::erase_if(urls, other);
}

std::vector<PublishedUrl> MatchingUrls(std::vector<PublishedUrl> urls,
                                       const ListenerDefault& wanted) {
  const auto same = [&](const PublishedUrl& each) {
    return api::HaveSameOptions(each.read_default, wanted);
  };
  const bool any_same = std::any_of(urls.begin(), urls.end(), same);
  std::erase_if(urls, [&](const PublishedUrl& each) {
    return any_same ? !same(each) : MayBeWeaker(each.read_default, wanted);
  });
  KeepSameVia(urls, wanted);
  return urls;
}

bool IsUnstarted(const etcdserverpb::Member& member) {
  return member.name().empty() && member.clienturls().empty();
}

void ChooseNamespaceUrls(const std::vector<const replica::Registration*>& nodes, NodeRole tier,
                         const ListenerDefault& wanted, etcdserverpb::MemberListResponse& list) {
  std::set<std::string_view> all;
  std::map<NodeId, std::set<std::string_view>> by_node;
  for (const replica::Registration* node : nodes) {
    for (const replica::NamespaceUrl& each : node->namespace_urls) {
      if (node->role != tier || each.kind != wanted.namespace_kind) continue;
      all.insert(each.url);
      if (tier == NodeRole::kVoter) by_node[node->id].insert(each.url);
    }
  }
  if (all.empty()) all.insert(wanted.own_urls.begin(), wanted.own_urls.end());
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    if (IsUnstarted(member)) continue;
    member.clear_clienturls();
    if (by_node.empty() && member.islearner()) continue;
    for (const std::string_view url : by_node.empty() ? all : by_node[NodeId(member.id())]) {
      member.add_clienturls(std::string(url));
    }
  }
}

// Proxies behind one load balancer publish the same URL, hence the set.
std::set<std::string_view> UrlsForTier(std::vector<PublishedUrl> urls,
                                       const ListenerDefault& wanted) {
  const auto same = [&](const PublishedUrl& each) {
    return api::HaveSameOptions(each.read_default, wanted);
  };
  // The node is not registered yet, or has expired while its zone was cut off. At any other
  // listener, the client's next sync would take it out of the zone.
  if (!wanted.own_urls.empty() && std::ranges::none_of(urls, same)) {
    return {wanted.own_urls.begin(), wanted.own_urls.end()};
  }
  std::set<std::string_view> chosen;
  for (const PublishedUrl& each : MatchingUrls(std::move(urls), wanted)) chosen.insert(each.url);
  return chosen;
}

}  // namespace

void ChooseClientUrls(std::vector<const replica::Registration*> nodes, NodeRole tier,
                      const ListenerDefault& wanted, etcdserverpb::MemberListResponse& list) {
  if (wanted.syncs_in_zone) {
    std::erase_if(nodes, [&](const auto* node) { return node->zone != wanted.own_zone; });
  }
  if (wanted.has_namespace()) return ChooseNamespaceUrls(nodes, tier, wanted, list);
  const auto of_voters = UrlsOfTier(nodes, NodeRole::kVoter);
  std::set<std::string_view> of_tier;
  if (tier != NodeRole::kVoter) of_tier = UrlsForTier(UrlsOfTier(nodes, tier), wanted);
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    if (IsUnstarted(member)) continue;
    member.clear_clienturls();
    // Clients skip Raft learners, so their URLs are there for operators.
    if (!member.islearner() && !of_tier.empty()) {
      for (const std::string_view url : of_tier) member.add_clienturls(std::string(url));
      continue;
    }
    std::vector<PublishedUrl> own = of_voters;
    std::erase_if(own, [&](const PublishedUrl& each) { return each.node != NodeId(member.id()); });
    for (const PublishedUrl& each : MatchingUrls(std::move(own), wanted)) {
      member.add_clienturls(std::string(each.url));
    }
  }
}

void ChooseClientUrls(const std::vector<const replica::Registration*>& nodes,
                      const ListenerDefault& asked, ClusterStatusResponse& status) {
  std::map<NodeId, const replica::Registration*> by_id;
  for (const replica::Registration* node : nodes) by_id[node->id] = node;
  for (coppice::Node& row : *status.mutable_nodes()) {
    const auto found = by_id.find(NodeId(row.id()));
    if (found == by_id.end()) continue;
    const replica::Registration& node = *found->second;
    // A proxy's registry may lag behind the response.
    if (!std::ranges::equal(node.client_urls, row.client_urls())) continue;
    std::vector<PublishedUrl> urls = UrlsOfTier({&node}, node.role);
    KeepSameVia(urls, asked);
    row.clear_client_urls();
    for (const PublishedUrl& each : urls) row.add_client_urls(std::string(each.url));
  }
}

}  // namespace coppice::links
