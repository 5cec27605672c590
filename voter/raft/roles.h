#pragma once

#include <map>
#include <optional>
#include <set>
#include <variant>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "voter/raft/messages.h"
#include "voter/raft/progress.h"
#include "voter/raft/read_rounds.h"

namespace coppice::raft {

// The state that exists only in a role, so that a follower cannot have, say, a leader's progress.

struct Follower {
  NodeId leader;            // of this term; 0 = unknown
  Time heard = 0;           // when the leader was last heard; only with a leader
  Time election_at = 0;     // when to campaign if nothing is heard
  Index verified;           // the log equals the leader's up to here
  std::uint64_t round = 0;  // the newest read round the leader sent
  // The last acknowledgement sent to the leader.
  Index acked;
  std::uint64_t acked_round = 0;
  std::optional<Time> acked_at;
  // An append that overwrites entries whose write is not finished waits for it: otherwise the
  // completion of the old write could be taken for one of the new (Core::Impl::Overwrites).
  std::optional<Append> deferred;
  Time append_at = 0;  // when the last complete append arrived
  Health reported;     // in the last HealthReport
  Time reported_at = 0;
};

// What a pre-candidate has learned since it first asked. Retries keep it for an election timeout.
struct Campaign {
  Time began = 0;
  std::set<NodeId> answered;
  Micros round_trip = 0;         // the longest wait for a voter's first answer
  std::optional<Time> rival_at;  // when a voter with precedence last asked for our pre-vote
};

// Thesis section 9.6: asks whether it could win before it disturbs anybody with a new term.
struct PreCandidate {
  std::map<NodeId, bool> votes;
  Time election_at = 0;
  Campaign campaign;
  bool yields = false;  // it has won, and leaves the term to a rival until `election_at`
  // The votes of its candidacy in this term, if that timed out. Slow disks may still complete them.
  std::map<NodeId, bool> candidacy;
};

struct Candidate {  // thesis section 3.4
  std::map<NodeId, bool> votes;
  Time election_at = 0;
  Micros round_trip = 0;   // as its pre-vote measured
  bool appointed = false;  // by a TimeoutNow
};

struct Transfer {  // thesis section 3.10
  NodeId to;
  Time abort_at = 0;
  bool told = false;  // TimeoutNow was sent
};

struct Leader {
  std::map<NodeId, Progress> peers;  // every other member
  ReadRounds reads;
  Index term_start;                   // of the no-op that began the term
  std::size_t uncommitted_bytes = 0;  // of the entries after commit
  Time heartbeat_at = 0;
  Time commit_due = kNever;     // when peers that were not told the commit index must be
  Time probe_rest_at = kNever;  // when a read round goes to those who were not asked at first
  Time paced_at = kNever;       // when a distant peer may be sent the entries that wait
  Micros round_trip = 0;        // to the nearest quorum, as of the last heartbeat
  bool appointed = false;       // as the candidate was
  std::optional<Transfer> transfer;
  Time hand_over_from = 0;  // an unhealthy leader takes writes between failed transfers
};

using RoleState = std::variant<Follower, PreCandidate, Candidate, Leader>;

}  // namespace coppice::raft
