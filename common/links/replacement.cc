#include "common/links/replacement.h"

#include <algorithm>
#include <cstddef>
#include <set>

namespace coppice::links {

struct ReplacementJudge::Tally {
  struct Share {
    std::size_t of = 0;
    std::size_t count = 0;
    void Add(bool counts) {
      ++of;
      count += counts ? 1 : 0;
    }
    bool most() const { return count > of / 2; }
  };

  const Sighting* stranger = nullptr;  // the one with the longest log
  bool agree = true;                   // all strangers belong to one history
  bool descends = false;               // it was made from ours with --force-new-cluster
  bool has_leader = false;
  Share addresses;  // that have a stranger
  Share upstreams;  // the same, of those in --upstream that have no learner of ours
  Share doubtful;   // addresses with a voter that has our cluster ID and cannot be compared
  std::set<NodeId> registered;  // voters
  std::set<NodeId> displaced;   // those of them whose address has a stranger
  std::vector<PeerAddress> found_at;
  std::set<NodeId> new_voters;
  std::set<NodeId> new_nodes;
  std::set<NodeId> old_voters;
  const Sighting* old_voter = nullptr;
};

bool ReplacementJudge::IsForeign(const Own& own, const Sighting& node) const {
  if (node.cluster_id == 0) return false;
  if (node.cluster_id != own.cluster_id || Diverge(own.lineage, node.lineage)) return true;
  // A quorum has confirmed that the node is current, yet it lacks entries committed before that.
  return node.fresh_as_of > committed_by_ && node.applied < committed_;
}

ReplacementJudge::Tally ReplacementJudge::Count(const Own& own,
                                                std::span<const Sighting> sightings) const {
  Tally tally;
  for (const Sighting& node : sightings) {
    const bool foreign = IsForeign(own, node);
    const bool ours = !foreign && node.cluster_id != 0;
    if (foreign) tally.new_nodes.insert(node.node);
    if (ours && node.voter) {
      tally.old_voters.insert(node.node);
      tally.old_voter = &node;
    }
    if (foreign && node.voter) tally.new_voters.insert(node.node);
    if (node.registered != NodeId()) tally.registered.insert(node.registered);
    if (node.upstream || own.has_data) {
      tally.addresses.Add(foreign);
    } else if (node.cluster_id != own.cluster_id && node.replaced_cluster != own.cluster_id) {
      continue;
    }
    if (node.upstream && (!ours || node.voter)) tally.upstreams.Add(foreign);
    tally.doubtful.Add(node.voter && node.cluster_id == own.cluster_id &&
                       (foreign || own.lineage.terms->empty() || node.lineage.terms->empty()));
    if (!foreign) continue;
    if (node.registered != NodeId()) tally.displaced.insert(node.registered);
    tally.found_at.push_back(node.address);
    const Sighting& longest = tally.stranger != nullptr ? *tally.stranger : node;
    tally.agree = tally.agree && node.cluster_id == longest.cluster_id &&
                  !Diverge(longest.lineage, node.lineage);
    tally.stranger = node.lineage.last.index > longest.lineage.last.index ? &node : &longest;
    tally.descends = tally.descends || node.replaced_cluster == own.cluster_id;
    tally.has_leader = tally.has_leader || node.ready;
  }
  return tally;
}

ReplacementJudge::Verdict ReplacementJudge::Step(Time now, const Own& own,
                                                 std::span<const Sighting> sightings) {
  if (own.lineage.last.index != committed_) {
    committed_ = own.lineage.last.index;
    committed_by_ = now;
  }
  const Tally tally = Count(own, sightings);
  if (tally.old_voter != nullptr) old_voter_seen_at_ = now;
  if (own.log_differs && tally.doubtful.most()) return {Replacement{own.cluster_id}};
  if (tally.stranger == nullptr || !tally.agree) return {};
  Replacement found{tally.stranger->cluster_id, tally.stranger->lineage};
  if (tally.upstreams.of > 0 && tally.upstreams.count == 0) found.addresses = tally.found_at;
  const bool same_id = found.cluster_id == own.cluster_id;
  const bool most_displaced = tally.displaced.size() > tally.registered.size() / 2;
  // A founder that has lost its disk leads a cluster of its own, and may be all of --upstream.
  if (same_id && !tally.displaced.empty() && !most_displaced && tally.new_voters.size() < 2)
    return {};
  if (!same_id) {
    if (tally.descends || tally.addresses.most()) return {found, tally.old_voter};
  } else if (tally.addresses.most() && tally.has_leader) {
    // A new voter that has committed nothing yet looks like an old one, so a minority has no veto.
    return {found, tally.new_nodes.size() > tally.old_voters.size() ? nullptr : tally.old_voter};
  }
  const bool silent = now - std::max(own.served_at, old_voter_seen_at_) >= kSilence;
  const bool most = tally.upstreams.most() || (same_id && most_displaced);
  if (!silent || !most || !tally.has_leader) return {};
  found.presumed = true;
  return {found};
}

}  // namespace coppice::links
