#include "common/raft/successor.h"

#include <algorithm>

#include "common/raft/quorum.h"

namespace coppice::raft {
namespace {

// A disk must be this many times faster than the leader's to be worth an election.
constexpr int kFasterBy = 4;

template <typename Predicate>
NodeId BestVoter(const Successors& among, Predicate eligible) {
  NodeId best;
  Condition best_condition = Condition::kStuck;
  Index best_match;
  for (const auto& [id, peer] : among.leader.peers) {
    const std::optional<Health> health = among.HealthOf(id);
    if (!health || !IsVoter(among.configuration, id) || !eligible(id, *health)) continue;
    const bool better = health->condition != best_condition ? health->condition < best_condition
                                                            : peer.match() > best_match;
    if (best != NodeId() && !better) continue;
    best = id;
    best_condition = health->condition;
    best_match = peer.match();
  }
  return best;
}

}  // namespace

std::optional<Health> Successors::HealthOf(NodeId member) const {
  const auto found = leader.peers.find(member);
  if (found == leader.peers.end()) return std::nullopt;
  const Progress& peer = found->second;
  if (now - peer.contact >= election_timeout) return std::nullopt;
  // A follower repeats its report while the trouble lasts. Its last, healthy one may be lost.
  return peer.contact - peer.health_at < election_timeout ? peer.health : Health();
}

NodeId Successors::Any() const {
  return BestVoter(*this, [](NodeId, const Health&) { return true; });
}

NodeId Successors::Healthier(const OwnHealth& own, const Status& status) const {
  // Silence proves nothing: a faster voter has synced an entry that the leader still waits for.
  const auto faster = [&](NodeId id) {
    const std::optional<Health> health = HealthOf(id);
    return health && health->sync_max * kFasterBy <= own.sync_age &&
           leader.peers.at(id).match() > status.durable;
  };
  // If every quorum includes a slow disk, commits are slow under any leader.
  if (own.sync_age >= election_timeout && IsQuorum(configuration, faster)) {
    return BestVoter(*this, [&](NodeId id, const Health& health) {
      return faster(id) && health.condition < Condition::kStuck;
    });
  }
  return BestVoter(*this, [&](NodeId id, const Health& health) {
    // Writes are refused until the successor has the whole log.
    const Progress& peer = leader.peers.at(id);
    const bool keeps_up = peer.match() >= leader.term_start && peer.next() > status.commit;
    const bool would_hand_back =
        own.health.condition < Condition::kStuck &&
        health.sync_max >= std::max(election_timeout, own.health.sync_max * kFasterBy);
    return health.condition < Rank(own.health.condition) && keeps_up && !would_hand_back;
  });
}

}  // namespace coppice::raft
