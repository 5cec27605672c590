#include "common/links/census.h"

#include <algorithm>
#include <set>
#include <utility>

namespace coppice::links {
namespace {

using SightingList = std::vector<const Sighting*>;

bool IsBlank(const Sighting* node) {
  return !node->has_leader && node->applied == Index() && node->lineage.last.index == Index();
}

bool Fits(const HistoryGroup& group, const Sighting& node) {
  return node.cluster_id == group.cluster_id && !Diverge(group.lineage, node.lineage);
}

// Whether the node has another history, although the term IDs may not show it.
bool LacksOwnEntries(const Standing& own, const Sighting& node) {
  // A quorum has confirmed that the node is current, yet it lacks entries committed before that.
  if (node.fresh_as_of > own.committed_by && node.applied < own.committed) return true;
  const bool comparable = !own.affiliation.lineage.terms->empty() && !node.lineage.terms->empty();
  return own.log_differs && node.voter && !comparable;
}

void AddMember(HistoryGroup& group, const Sighting& node) {
  group.cluster_id = node.cluster_id;
  group.lineage.terms = replica::Merged(group.lineage.terms, *node.lineage.terms);
  if (node.lineage.last.index > group.lineage.last.index) group.lineage.last = node.lineage.last;
  if (node.forced_from != 0) group.forced_from = node.forced_from;
  group.restored = group.restored || node.restored;
  group.has_leader = group.has_leader || node.has_leader;
  if (node.voter) group.voter = &node;
  group.members.push_back(&node);
}

bool IsSameNode(const Sighting& a, const Sighting& b) {
  if (a.registered != NodeId() && a.registered == b.registered) return true;
  return a.cluster_id != 0 && a.cluster_id == b.cluster_id && a.node == b.node;
}

Tally TallyOf(const SightingList& nodes) {
  std::set<const Sighting*> all;
  std::set<const Sighting*> upstreams;
  std::set<NodeId> voters;
  for (const Sighting* node : nodes) {
    const Sighting* const first = *std::ranges::find_if(nodes, [node](const Sighting* other) {
      return other == node || IsSameNode(*other, *node);
    });
    all.insert(first);
    if (node->upstream) upstreams.insert(first);
    if (node->registered != NodeId()) voters.insert(node->registered);
  }
  return {all.size(), upstreams.size(), voters.size()};
}

// Returns the nodes to group. The most current come first, because they define the groups.
SightingList Witnesses(const Standing& own, SightingList nodes) {
  std::erase_if(nodes, [](const Sighting* node) { return node->cluster_id == 0; });
  if (own.has_history || !std::ranges::all_of(nodes, IsBlank)) std::erase_if(nodes, IsBlank);
  std::ranges::stable_sort(nodes, [](const Sighting* a, const Sighting* b) {
    return std::pair(a->has_leader, a->lineage.last.index) >
           std::pair(b->has_leader, b->lineage.last.index);
  });
  return nodes;
}

}  // namespace

Census TakeCensus(const Standing& own, std::span<const Sighting> sightings) {
  SightingList asked;
  for (const Sighting& node : sightings) asked.push_back(&node);
  Census census;
  if (own.has_history) census.own = {own.affiliation.cluster_id, own.affiliation.lineage};
  SightingList grouped;
  for (const Sighting* node : Witnesses(own, asked)) {
    std::vector<HistoryGroup*> fitting;
    if (Fits(census.own, *node) && !LacksOwnEntries(own, *node)) fitting.push_back(&census.own);
    for (HistoryGroup& group : census.others) {
      if (Fits(group, *node)) fitting.push_back(&group);
    }
    if (fitting.size() > 1 && !node->has_leader) continue;
    AddMember(fitting.empty() ? census.others.emplace_back() : *fitting.front(), *node);
    grouped.push_back(node);
  }
  census.own.share = TallyOf(census.own.members);
  for (HistoryGroup& group : census.others) group.share = TallyOf(group.members);
  census.asked = TallyOf(asked);
  census.absent_voters = census.asked.voter_addresses - TallyOf(grouped).voter_addresses;
  return census;
}

}  // namespace coppice::links
