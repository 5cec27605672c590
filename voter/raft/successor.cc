#include "voter/raft/successor.h"

#include <algorithm>
#include <tuple>

#include "voter/raft/quorum.h"

namespace coppice::raft {
namespace {

// About how long a write would wait if that voter led.
Micros DelayOf(const Health& health) {
  return std::max(health.sync_max, health.apply_max);
}

// Writes are refused until the successor has the whole log.
bool HasLog(const Successors& among, NodeId id) {
  const Progress& peer = among.leader.peers.at(id);
  return peer.match() >= among.leader.term_start && peer.next() > among.commit;
}

// Lower is better. Under load HasLog comes and goes, so a long delay outweighs it.
auto Order(const Successors& among, NodeId id, const Health& health) {
  const Progress& peer = among.leader.peers.at(id);
  const Micros delay = DelayOf(health);
  return std::tuple(health.condition >= Condition::kStuck,
                    peer.state() == Progress::State::kSnapshot,
                    delay >= SlowDelay(among.election_timeout) ? delay : 0, health.condition,
                    !HasLog(among, id), delay, ~peer.match().value());
}

template <typename Predicate>
NodeId BestVoter(const Successors& among, Predicate eligible) {
  NodeId best;
  Health best_health;
  for (const auto& [id, peer] : among.leader.peers) {
    const std::optional<Health> health = among.HealthOf(id);
    if (!health || !IsVoter(among.configuration, id) || !eligible(id, *health)) continue;
    if (best != NodeId() && Order(among, id, *health) >= Order(among, best, best_health)) continue;
    best = id;
    best_health = *health;
  }
  return best;
}

}  // namespace

std::optional<Health> Successors::HealthOf(NodeId member) const {
  const auto found = leader.peers.find(member);
  if (found == leader.peers.end()) return std::nullopt;
  const Progress& peer = found->second;
  if (now - peer.contact >= election_timeout) return std::nullopt;
  return peer.ReportLapsed(election_timeout) ? Health() : peer.health;
}

NodeId Successors::Any() const {
  return BestVoter(*this, [](NodeId, const Health&) { return true; });
}

NodeId Successors::Healthier(const OwnHealth& own, Index durable) const {
  // Silence proves nothing: a faster voter has synced an entry that the leader still waits for.
  const auto faster = [&](NodeId id) {
    const std::optional<Health> health = HealthOf(id);
    return health && health->sync_max * kFasterBy <= own.sync_age &&
           leader.peers.at(id).match() > durable;
  };
  // If every quorum includes a slow disk, commits are slow under any leader.
  if (own.sync_age >= election_timeout && IsQuorum(configuration, faster)) {
    return BestVoter(*this, [&](NodeId id, const Health& health) {
      return faster(id) && health.condition < Condition::kStuck &&
             health.apply_max <= DelayOf(own.health);
    });
  }
  return BestVoter(*this, [&](NodeId id, const Health& health) {
    const bool would_hand_back =
        own.health.condition < Condition::kStuck &&
        (health.sync_max >= std::max(election_timeout, own.health.sync_max * kFasterBy) ||
         health.apply_max >=
             std::max(SlowDelay(election_timeout), own.health.apply_max * kFasterBy));
    return health.condition < Rank(own.health.condition) && HasLog(*this, id) && !would_hand_back;
  });
}

NodeId Successors::Faster(Condition own, Micros wait) const {
  const Condition worst = std::clamp(own, Condition::kLowOnDisk, Condition::kShortOfSpace);
  return BestVoter(*this, [&](NodeId id, const Health& health) {
    // A voter that lacks the entries has not shown how fast it applies them.
    const bool has_entries = leader.peers.at(id).match() >= std::max(commit, leader.term_start);
    // Its delay was rounded down.
    const Micros delay = DelayOf(health) + DelayStep(election_timeout);
    return has_entries && health.condition <= worst && delay * kFasterBy <= wait;
  });
}

}  // namespace coppice::raft
