#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/auth/rules.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/base/version.h"
#include "common/mvcc_types/attachment.h"
#include "common/node/core_requests.h"
#include "voter/attach/clearance.h"
#include "voter/attach/link.h"
#include "voter/attach/logins.h"

// The inputs and effects of attach::Follower.
namespace coppice::attach {

// Replica is the leader's own state, as applied.
struct Replica {
  bool caught_up = false;  // every entry of an earlier term is applied
  Index applied;
  Revision revision = 1;
  Revision compaction = 0;
  mvcc::Attachment state;
  auth::RulesPtr rules;
  std::uint64_t value_bytes = 0;  // on average
  std::size_t voters = 0;
  bool has_alarm = false;
  std::uint32_t etcd_alarms = 0;  // api::AlarmBits that the Monitor has repeated
  std::string memory_shortage;    // mvcc::Store::MemoryShortage

  mvcc::AttachMode mode() const { return state.mode; }
};

struct Round {
  std::uint64_t id = 0;
  Index index;
};

struct Input {
  std::vector<std::uint64_t> rounds;  // ReadIndex rounds that have arrived
  std::vector<Round> confirmed;       // by Raft
  std::vector<Reply> replies;         // of the links, and the ends of jobs
  std::vector<node::EtcdQuestion> questions;
  // Raft's answer to the last proposal: its index, or 0 if it was not appended.
  std::optional<Index> proposed;
};

// Job is work for a worker thread. An empty Reply with its ID reports its end.
struct Job {
  CallId id = 0;
  std::function<void()> work;
};

// To be carried out in this order.
struct Output {
  std::vector<std::pair<LinkId, std::size_t>> connect;  // to these endpoints
  std::vector<Call> calls;
  std::vector<std::pair<LinkId, CallId>> cancels;
  std::vector<LinkId> disconnect;
  std::vector<Job> jobs;
  std::optional<std::string> proposal;  // an encoded command
  std::vector<Round> rounds;            // that may be served at this index
  std::vector<node::EtcdAnswer> answers;
  std::optional<std::uint64_t> confirm;  // a ReadIndex round that needs no barrier
};

// EtcdSpace is the database of the etcd member in use. 0 means unknown.
struct EtcdSpace {
  std::int64_t bytes = 0;
  std::int64_t quota_bytes = 0;
};

// OwnUse counts this node's calls to one etcd member, which a survey must not take for a client's.
struct OwnUse {
  struct Count {
    std::int64_t started = 0;
    std::int64_t ended = 0;
  };
  Count requests;  // of the KV and Lease services
  Count keep_alives;
};

// Context is what all pure parts see during a step. It outlives the terms.
struct Context {
  Time now = 0;
  Replica replica;
  Output out;
  EtcdSpace etcd;
  std::uint64_t etcd_leader = 0;  // its member ID, as last reported; 0: unknown
  Logins logins;
  Clearance clearance;
  std::string password;     // that replaces Options::password; empty: none does
  int sessions_behind = 0;  // that have found etcd's users or roles changed since the last import
  Time rules_trusted_until = 0;  // by a session that has not had its first poll answered
  CallId last_id = 0;
  std::map<std::size_t, OwnUse> own_use;  // by endpoint
  bool gap_too_large = false;             // for the last watch that tried to close it
  std::uint64_t barriers = 0;             // sent so far
  std::uint64_t loads = 0;                // begun so far
  std::uint64_t writes = 0;               // passed to etcd so far
};

}  // namespace coppice::attach
