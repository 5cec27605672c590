#include "common/links/census.h"

#include <algorithm>
#include <array>
#include <map>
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
  replica::AddPredecessors(group.lineage.predecessors, node.lineage.predecessors);
  replica::AddPredecessors(group.lineage.predecessors, {node.forced_from});
  group.restored = group.restored || node.restored;
  group.has_leader = group.has_leader || node.has_leader;
  group.auth_enabled = group.auth_enabled || node.auth_enabled;
  if (node.voter) group.voter = &node;
  group.members.push_back(&node);
}

const std::string& IpOf(const Sighting& node) {
  return node.ip.empty() ? node.address.first : node.ip;
}

bool IsSameNode(const Sighting& a, const Sighting& b) {
  if (a.registered != NodeId() && a.registered == b.registered) return true;
  if (a.cluster_id != 0 && b.cluster_id != 0) {
    return a.cluster_id == b.cluster_id && a.node == b.node;
  }
  return a.address.second == b.address.second && IpOf(a) == IpOf(b);
}

// Nodes tells which sightings are of one node, and names each node by one of its sightings.
class Nodes {
 public:
  explicit Nodes(const SightingList& sightings) {
    for (const Sighting* added : sightings) {
      std::set<const Sighting*> same;
      for (const auto& [seen, node] : node_of_) {
        if (IsSameNode(*seen, *added)) same.insert(node);
      }
      for (auto& [seen, node] : node_of_) node = same.contains(node) ? added : node;
      node_of_[added] = added;
    }
  }

  Tally TallyOf(const SightingList& sightings) const {
    std::set<const Sighting*> all;
    std::set<const Sighting*> upstreams;
    std::set<NodeId> voters;
    for (const Sighting* seen : sightings) {
      all.insert(node_of_.at(seen));
      if (seen->upstream) upstreams.insert(node_of_.at(seen));
      if (seen->registered != NodeId()) voters.insert(seen->registered);
    }
    return {all.size(), upstreams.size(), voters.size()};
  }

  // Removes the silent addresses of `name` that are taken for its other nodes' second addresses.
  void DropSurplus(const PeerAddress& name, SightingList& sightings) const {
    std::array<std::set<const Sighting*>, 2> by_family;
    std::set<const Sighting*> all;
    for (const Sighting* seen : sightings) {
      if (seen->address != name) continue;
      by_family[seen->ip.find(':') == std::string::npos ? 0 : 1].insert(node_of_.at(seen));
      all.insert(node_of_.at(seen));
    }
    std::size_t surplus = all.size() - std::max(by_family[0].size(), by_family[1].size());
    for (const Sighting* node : all) {
      if (surplus == 0 || !IsOnlySilenceAt(name, node)) continue;
      std::erase_if(sightings, [&](const Sighting* seen) { return node_of_.at(seen) == node; });
      --surplus;
    }
  }

 private:
  bool IsOnlySilenceAt(const PeerAddress& name, const Sighting* node) const {
    return std::ranges::all_of(node_of_, [&](const auto& each) {
      return each.second != node || (each.first->cluster_id == 0 && each.first->address == name);
    });
  }

  std::map<const Sighting*, const Sighting*> node_of_;
};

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
  const Nodes nodes(asked);
  std::set<PeerAddress> names;
  for (const Sighting& node : sightings) {
    if (!node.ip.empty() && names.insert(node.address).second)
      nodes.DropSurplus(node.address, asked);
  }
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
  census.own.share = nodes.TallyOf(census.own.members);
  for (HistoryGroup& group : census.others) group.share = nodes.TallyOf(group.members);
  census.asked = nodes.TallyOf(asked);
  census.absent_voters = census.asked.voter_addresses - nodes.TallyOf(grouped).voter_addresses;
  return census;
}

}  // namespace coppice::links
