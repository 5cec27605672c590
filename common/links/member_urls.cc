#include "common/links/member_urls.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/via.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"

namespace coppice::links {
namespace {

// Lower is stricter.
std::pair<int, Micros> Weakness(const Consistency& consistency) {
  switch (consistency.mode) {
    case ReadMode::kLinearizable:
      return {0, 0};
    case ReadMode::kLeased:
      return {1, 0};
    case ReadMode::kBounded:
      return {2, consistency.max_staleness.value_or(kNever)};
    case ReadMode::kSerializable:
      break;
  }
  return {3, 0};
}

// Whether `a` may be weaker than `b` for some key.
bool MayBeWeaker(const ListenerDefault& a, const ListenerDefault& b) {
  const bool other_keys = b.scope != 0 && a.scope != b.scope && a.mode != ReadMode::kLinearizable;
  return other_keys || Weakness(a) > Weakness(b);
}

// Makes `kept` at least as weak as `other` for every key.
void KeepWeaker(std::optional<ListenerDefault>& kept, const ListenerDefault& other) {
  if (!kept || !MayBeWeaker(*kept, other)) {
    kept = other;
  } else if (MayBeWeaker(other, *kept)) {
    if (Weakness(other) > Weakness(*kept)) kept = other;
    kept->scope = 0;
  }
}

// The weakest default of the listeners that match `url`, which are marked in `claimed`.
std::optional<ListenerDefault> DefaultByAddress(const api::Url& url,
                                                const std::vector<api::ListenUrl>& listeners,
                                                std::vector<bool>& claimed) {
  enum class Match : std::uint8_t { kVia, kAddress, kPort };
  std::optional<ListenerDefault> found;
  for (const Match match : {Match::kVia, Match::kAddress, Match::kPort}) {
    for (std::size_t i = 0; i < listeners.size(); ++i) {
      const api::Url& own = listeners[i].url;
      const std::uint32_t via = api::ViaOf(listeners[i].default_consistency);
      if (match == Match::kVia && via != api::ViaOf(url.host)) continue;
      if (match == Match::kAddress && !url.SameSocket(own)) continue;
      if (match == Match::kPort && (url.port == 0 || url.port != own.port)) continue;
      claimed[i] = true;
      KeepWeaker(found, listeners[i].default_consistency);
    }
    if (found) break;
  }
  return found;
}

struct PublishedUrl {
  NodeId node;
  std::string_view url;
  ListenerDefault read_default;
};

std::vector<PublishedUrl> UrlsOfTier(const std::vector<const replica::Registration*>& nodes,
                                     NodeRole tier) {
  // By number of URLs and position: the weakest default that a node has published.
  std::map<std::pair<std::size_t, std::size_t>, std::optional<ListenerDefault>> usual;
  for (const replica::Registration* node : nodes) {
    if (node->role != tier) continue;
    for (std::size_t i = 0; i < node->read_defaults.size(); ++i) {
      KeepWeaker(usual[{node->read_defaults.size(), i}], node->read_defaults[i]);
    }
  }
  std::vector<PublishedUrl> urls;
  for (const replica::Registration* node : nodes) {
    if (node->role != tier) continue;
    const std::size_t count = node->client_urls.size();
    ListenerDefault assumed;
    if (count > 1) assumed.mode = ReadMode::kSerializable;
    for (std::size_t i = 0; i < count; ++i) {
      const bool published = node->read_defaults.size() == count;
      urls.push_back({node->id, node->client_urls[i],
                      published ? node->read_defaults[i] : usual[{count, i}].value_or(assumed)});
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
    return Weakness(each.read_default) == Weakness(wanted) &&
           each.read_default.scope == wanted.scope;
  };
  const bool any_same = std::any_of(urls.begin(), urls.end(), same);
  std::erase_if(urls, [&](const PublishedUrl& each) {
    return any_same ? !same(each) : MayBeWeaker(each.read_default, wanted);
  });
  KeepSameVia(urls, wanted);
  return urls;
}

}  // namespace

std::vector<ListenerDefault> ReadDefaultsOf(const std::vector<api::Url>& advertised,
                                            const std::vector<api::ListenUrl>& listeners) {
  std::vector<ListenerDefault> defaults;
  std::optional<ListenerDefault> weakest;
  for (const api::ListenUrl& listener : listeners) {
    if (advertised.empty()) defaults.push_back(listener.default_consistency);
    KeepWeaker(weakest, listener.default_consistency);
  }
  std::vector<bool> claimed(listeners.size());
  std::vector<std::optional<ListenerDefault>> by_address;
  by_address.reserve(advertised.size());
  for (const api::Url& url : advertised) {
    by_address.push_back(DefaultByAddress(url, listeners, claimed));
  }
  std::size_t next = 0;
  for (std::optional<ListenerDefault>& found : by_address) {
    while (next < listeners.size() && claimed[next]) ++next;
    if (!found && next < listeners.size()) found = listeners[next++].default_consistency;
    defaults.push_back(found.value_or(weakest.value_or(ListenerDefault())));
  }
  for (ListenerDefault& each : defaults) each.prefixes.clear();
  return defaults;
}

void ChooseClientUrls(const std::vector<const replica::Registration*>& nodes, NodeRole tier,
                      const ListenerDefault& wanted, etcdserverpb::MemberListResponse& list) {
  const auto of_voters = UrlsOfTier(nodes, NodeRole::kVoter);
  std::set<std::string_view> of_tier;  // proxies behind one load balancer publish the same URL
  if (tier != NodeRole::kVoter) {
    for (const PublishedUrl& each : MatchingUrls(UrlsOfTier(nodes, tier), wanted)) {
      of_tier.insert(each.url);
    }
  }
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    const bool unstarted = member.name().empty() && member.clienturls().empty();
    if (unstarted) continue;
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
