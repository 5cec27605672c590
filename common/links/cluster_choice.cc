#include "common/links/cluster_choice.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string_view>
#include <utility>
#include <vector>

namespace coppice::links {
namespace {

using Groups = std::vector<const HistoryGroup*>;

constexpr std::size_t kAbandonedMax = 64;
constexpr std::string_view kToFollowIt =
    "To follow it, restart this node with only that cluster in --upstream, and a learner with a "
    "new --data-dir";

bool IsMost(std::size_t part, std::size_t whole) {
  return 2 * part > whole;
}

std::string AddressOf(const Sighting& node) {
  const std::string address = fmt::format("{}:{}", node.address.first, node.address.second);
  return node.ip.empty() ? address : fmt::format("{} ({})", address, node.ip);
}

// The text does not depend on the order of the groups or their members, which changes with writes.
std::string Describe(const Groups& groups) {
  std::vector<std::string> names;
  for (const HistoryGroup* group : groups) {
    names.push_back(fmt::format("cluster {:x} at {}", group->cluster_id,
                                AddressOf(*std::ranges::min(group->members))));
  }
  std::ranges::sort(names);
  std::string text;
  for (const std::string& name : names) text += (text.empty() ? "" : " and ") + name;
  return text;
}

std::uint64_t FirstTermId(const replica::Lineage& lineage) {
  return lineage.terms->empty() ? 0 : lineage.terms->front().id;
}

bool HasTerm(const HistoryGroup& group, std::uint64_t id) {
  return std::ranges::count(*group.lineage.terms, id, &replica::TermStart::id) > 0;
}

bool DescendsFrom(const HistoryGroup& group, std::uint64_t cluster_id) {
  return std::ranges::count(group.lineage.predecessors, cluster_id) > 0;
}

bool Succeeds(const HistoryGroup& group, const HistoryGroup& predecessor) {
  const std::uint64_t first_term = FirstTermId(predecessor.lineage);
  return DescendsFrom(group, predecessor.cluster_id) &&
         (first_term == 0 || group.lineage.terms->empty() || HasTerm(group, first_term));
}

// Whether one of the two may have been forced from the other, and nobody knows which. Only
// --force-new-cluster carries terms over to another cluster ID. A node that names no predecessor
// proves nothing, whatever its release: the survivor may have left before the upgrade to 0.16.
bool IsKinOfUnknownOrder(const HistoryGroup& ours, const HistoryGroup& group) {
  if (group.cluster_id == ours.cluster_id || !HasTerm(group, FirstTermId(ours.lineage))) {
    return false;
  }
  const auto shared = [&group](std::uint64_t id) { return DescendsFrom(group, id); };
  return !shared(ours.cluster_id) && std::ranges::none_of(ours.lineage.predecessors, shared);
}

void AbandonPredecessors(const replica::Lineage& lineage, std::vector<Predecessor>& abandoned) {
  for (const std::uint64_t cluster_id : lineage.predecessors) {
    const Predecessor old{cluster_id, FirstTermId(lineage)};
    if (std::ranges::count(abandoned, old) > 0) continue;
    if (abandoned.size() >= kAbandonedMax) abandoned.erase(abandoned.begin());
    abandoned.push_back(old);
  }
}

// Includes what the node has learned since it chose its cluster.
std::vector<Predecessor> AbandonedBy(const Standing& own, const Census& census) {
  std::vector<Predecessor> abandoned = own.affiliation.abandoned;
  AbandonPredecessors(census.own.lineage, abandoned);
  return abandoned;
}

bool IsAmong(const std::vector<Predecessor>& abandoned, const HistoryGroup& group) {
  return std::ranges::any_of(abandoned, [&group](const Predecessor& old) {
    return old.cluster_id == group.cluster_id &&
           (old.first_term_id == 0 || HasTerm(group, old.first_term_id));
  });
}

// Returns the leaderless cluster from which `group` was forced, or null.
const HistoryGroup* LeaderlessPredecessor(const Census& census, const HistoryGroup& group) {
  if (Succeeds(group, census.own) && !census.own.has_leader) return &census.own;
  for (const HistoryGroup& other : census.others) {
    if (Succeeds(group, other) && !other.has_leader) return &other;
  }
  return nullptr;
}

// Prefers the forced successor of a leaderless cluster, and then the majority. Null in a tie.
const HistoryGroup* Favorite(const Census& census, const Groups& rivals) {
  Groups successors = rivals;
  std::erase_if(successors, [&](const auto* it) { return !LeaderlessPredecessor(census, *it); });
  for (const HistoryGroup* rival : rivals) {
    std::erase_if(successors,
                  [&](const auto* it) { return Succeeds(*rival, *it) && !it->has_leader; });
  }
  const Groups& candidates = successors.empty() ? rivals : successors;
  std::size_t nodes = 0;
  for (const HistoryGroup* group : candidates) nodes += group->share.nodes;
  for (const HistoryGroup* group : candidates) {
    if (IsMost(group->share.nodes, nodes)) return group;
  }
  return nullptr;
}

// Whether a cluster at a minority of the addresses is more than a voter that was reinstalled.
bool IsDeliberate(const Census& census, const HistoryGroup& group) {
  if (group.restored || !group.lineage.predecessors.empty()) return true;
  if (IsMost(group.share.voter_addresses, census.asked.voter_addresses)) return true;
  const bool stray = group.share.nodes == 1 && group.share.voter_addresses > 0;
  return !stray &&
         IsMost(group.share.upstreams, census.asked.upstreams - census.own.share.upstreams);
}

Choice Wait(std::string advice = {}) {
  return {.advice = std::move(advice)};
}

Choice Stay(const Standing& own, const Census& census) {
  Choice choice{Choice::Action::kFollow, {own.affiliation}};
  if (IsMost(census.own.share.nodes, census.asked.nodes)) choice.next.provisional = false;
  return choice;
}

Choice Adopt(const Standing& own, const Census& census, const HistoryGroup& group) {
  const bool switches = own.affiliation.cluster_id != 0;
  if (switches && !group.has_leader) {
    return Wait(
        fmt::format("{} has another history, but no leader: start its other voters, or "
                    "stop it if it is the wrong cluster",
                    Describe({&group})));
  }
  if (own.auth_enabled && !group.auth_enabled) {
    return Wait(
        fmt::format("{} has authentication disabled, unlike this node's cluster: restore a backup "
                    "that has the users, or run `etcdctl auth enable` at its voters. {}",
                    Describe({&group}), kToFollowIt));
  }
  const bool formed = group.has_leader || group.lineage.last.index != Index();
  const bool certain =
      Succeeds(group, census.own) || (formed && IsMost(group.share.nodes, census.asked.nodes));
  Replacement next{
      {group.cluster_id, group.lineage, group.forced_from, !certain, AbandonedBy(own, census)}};
  AbandonPredecessors(group.lineage, next.abandoned);
  // Relays of the old cluster are about to switch too, and so still lead to the new one.
  if (group.share.upstreams == 0 && census.own.share.upstreams < census.asked.upstreams) {
    for (const Sighting* node : group.members) {
      if (std::ranges::count(next.addresses, node->address) > 0) continue;
      next.addresses.push_back(node->address);
    }
  }
  return {switches ? Choice::Action::kSwitch : Choice::Action::kFollow, std::move(next)};
}

Choice ChooseWithoutHistory(const Standing& own, const Census& census, const HistoryGroup& best) {
  if (best.cluster_id == own.affiliation.cluster_id) return Stay(own, census);
  const HistoryGroup* const old = LeaderlessPredecessor(census, best);
  if (old == nullptr || old->voter == nullptr || own.unserved) return Adopt(own, census, best);
  return Wait(
      fmt::format("{} was forced from {}, which may be electing a leader: stop the old "
                  "voters if you have replaced them",
                  Describe({&best}), Describe({old})));
}

// Either cluster may be the live one, so no number of nodes decides, and the advice stops neither.
Choice ChooseBetweenKin(const Standing& own, const Census& census, const HistoryGroup& kin) {
  const bool working = census.own.has_leader || !own.unserved;
  if (!working && own.deserted && census.own.voter == nullptr && kin.has_leader) {
    return Adopt(own, census, kin);
  }
  Choice choice = working ? Stay(own, census) : Wait();
  choice.advice = fmt::format(
      "{} and cluster {:x} share a history, but no node tells which of them was made with "
      "--force-new-cluster: this node switches if that cluster has a leader, and the voters of its "
      "own have been silent for a minute",
      Describe({&kin}), census.own.cluster_id);
  return choice;
}

Choice ChooseWithHistory(const Standing& own, const Census& census, const HistoryGroup& best) {
  const HistoryGroup& ours = census.own;
  if (IsKinOfUnknownOrder(ours, best)) return ChooseBetweenKin(own, census, best);
  const bool successor = Succeeds(best, ours);
  const bool working = ours.has_leader || !own.unserved;
  if (own.affiliation.provisional) {
    // Absent voters count for their cluster, so that no outage turns the majority.
    const std::size_t support = std::max<std::size_t>(1, ours.share.nodes + census.absent_voters);
    const bool outvoted = best.share.nodes > support && (own.unserved || !ours.members.empty());
    if (successor ? !working : outvoted) return Adopt(own, census, best);
  }
  if (working) {
    Choice choice = Stay(own, census);
    choice.advice = fmt::format("{} has another history: stop it if it is the wrong cluster. {}",
                                Describe({&best}), kToFollowIt);
    return choice;
  }
  const bool conclusive = successor || IsMost(best.share.nodes, census.asked.nodes);
  if (!conclusive && !IsDeliberate(census, best)) {
    return Wait(
        fmt::format("{} has another history, but may be a stray voter: stop it, and start "
                    "the old voters. {}",
                    Describe({&best}), kToFollowIt));
  }
  if (ours.voter != nullptr) {
    return Wait(
        fmt::format("{} appears to have replaced cluster {:x}, but the old voter at {} is "
                    "still running: stop it to let this node switch",
                    Describe({&best}), ours.cluster_id, AddressOf(*ours.voter)));
  }
  if (conclusive || own.deserted) return Adopt(own, census, best);
  return Wait(
      fmt::format("{} appears to have replaced cluster {:x}: this node switches once the "
                  "old voters have been silent for a minute",
                  Describe({&best}), ours.cluster_id));
}

Choice ChooseAmongGroups(const Standing& own, const Census& census) {
  Groups rivals;
  Groups abandoned;
  const std::vector<Predecessor> predecessors = AbandonedBy(own, census);
  for (const HistoryGroup& group : census.others) {
    (IsAmong(predecessors, group) ? abandoned : rivals).push_back(&group);
  }
  if (const HistoryGroup* const best = Favorite(census, rivals)) {
    return own.has_history ? ChooseWithHistory(own, census, *best)
                           : ChooseWithoutHistory(own, census, *best);
  }
  Choice choice = census.own.members.empty() ? Wait() : Stay(own, census);
  if (!rivals.empty()) {
    choice.advice = fmt::format(
        "cannot choose between {}: start the missing voters, stop the nodes of the wrong cluster, "
        "or correct --upstream",
        Describe(rivals));
  } else if (!abandoned.empty()) {
    choice.advice = fmt::format("{} was abandoned with --force-new-cluster: stop its nodes. {}",
                                Describe(abandoned), kToFollowIt);
  }
  return choice;
}

}  // namespace

Choice ChooseCluster(const Standing& own, std::span<const Sighting> sightings) {
  const Census census = TakeCensus(own, sightings);
  Choice choice = ChooseAmongGroups(own, census);
  choice.own_voter_answered = census.own.voter != nullptr;
  return choice;
}

}  // namespace coppice::links
