#pragma once

// What `undo` and `snapshot extract` write, and how it is divided into transactions. Pure.

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "client/ctl/history/spool.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

namespace coppice::ctl {

// KeyRepair returns one key to an earlier state.
struct KeyRepair {
  enum class State : std::uint8_t {
    kPending,
    kWritten,
    kUnneeded,  // The key already has that state.
    // The key is left alone in the remaining states.
    kChanged,
    kLock,
    kLeased,
    kLeaseEnded,
    kTooLarge,
  };

  std::string key;
  Revision expected = 0;  // the mod revision that the key must still have; 0: it must be absent
  Spool::Place value{};
  std::int64_t lease = 0;
  bool remove = false;         // The key did not exist, so `value` and `lease` are unused.
  bool lease_dropped = false;  // Its lease has ended, and `lease` was set to 0.
  bool was_lock = false;       // See IsLockKey.
  State state = State::kPending;

  bool pending() const { return state == State::kPending; }
  bool left_alone() const { return state >= State::kChanged; }
  // An upper bound on what the repair adds to a request.
  std::size_t request_bytes() const { return 2 * key.size() + value.bytes + 64; }
};

// Any key with a lease may be a lock, so by default none is written.
struct LeasePolicy {
  bool include_leased = false;  // Writes keys that have a live lease, or would get one back.
  bool without_lease = false;   // Writes keys whose lease has ended, without one.
};

// Whether etcd's lock and election recipes would give this name to a key with this lease.
bool IsLockKey(std::string_view key, std::int64_t lease);

// Compares the repair, whose value is `value`, with the key's current version, or null if absent.
KeyRepair::State JudgeRepair(const KeyRepair& repair, std::string_view value,
                             const mvccpb::KeyValue* current, LeasePolicy policy = {});

struct TxnLimits {
  std::size_t ops = 0;
  std::size_t bytes = 0;
};
// Returns the longest start of `repairs` whose pending ones fit in a transaction. The first pending
// one is included whatever its size.
std::span<KeyRepair> NextBatch(std::span<KeyRepair> repairs, TxnLimits limits);

// Adds the write and the comparison that guards it.
void AddRepair(const KeyRepair& repair, std::string value, etcdserverpb::TxnRequest& txn);

// Parses "4711" or "4711..4720".
bool ParseRevisions(std::string_view text, Revision& first, Revision& last);

// A key or value in quotes, escaped for a terminal.
std::string ShownBytes(std::string_view bytes, bool hex);
// "1 key", "2 keys"
std::string CountOf(std::size_t count, std::string_view noun);
std::string RepairLine(const KeyRepair& repair, bool hex);

}  // namespace coppice::ctl
