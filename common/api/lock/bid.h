#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/api/lock/steps.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {

// Place is a contender's key in the queue of a lock or election.
struct Place {
  std::string name;
  std::string key;
  Revision revision = 0;  // that created the key: the fencing token
  std::int64_t lease = 0;
  auto operator<=>(const Place&) const = default;
};

// Bid decides what one Lock or Campaign call asks of the store (ADR 0059). As in etcd's client
// library, its key is NAME/LEASE and the oldest key below NAME/ holds the lock. All calls with one
// lease thus share a key, and cannot see each other. Two rules keep a returned key from being
// withdrawn:
//
// 1. A call wins only after it has seen the key as the oldest, with its own write as the last one.
// 2. A call withdraws only while its own write is the last one, and only if that write created the
//    key or found an older key ahead of it.
//
// The driver sends request() until it gets a response, and passes that to Take. It sends nothing
// but Withdrawal() once the caller has left. Pure. Thread: any.
class Bid {
 public:
  enum class Step : std::uint8_t {
    kGrant,    // a lease, if the caller named none
    kEnter,    // creates the key, or reads it if it exists
    kClaim,    // writes an existing key, so that other calls can no longer withdraw it
    kLook,     // for the predecessor
    kWait,     // for its deletion; has no request
    kConfirm,  // reads the key, which has no predecessor
    kWon,      // has no request
  };
  // All that later decisions depend on.
  struct State {
    Step step = Step::kEnter;
    Place place;
    std::string predecessor;
    bool own_lease = false;
    Revision written = 0;       // this call's last known write
    bool withdrawable = false;  // `written` satisfies rule 2
    Revision seen = 0;          // the mod revision that kClaim expects
    bool contested = false;     // someone else has written the key during this call
    // The value that kClaim replaces with the caller's. Without one, it keeps the key's value.
    std::optional<std::string> replaces;
    auto operator<=>(const State&) const = default;
  };

  // With lease 0, the call gets a lease of a minute, which nobody renews. A Lock has no value.
  Bid(std::string name, std::int64_t lease, std::optional<std::string> value);

  StepRequest request() const;
  // An error ends the call.
  Status Take(std::string_view response);
  // In kWait: the predecessor was deleted after header().revision(), or may have been.
  void Wake() { state_.step = Step::kLook; }
  // Returns the idempotent request that takes the key out of the queue, or nothing if that is not
  // provably safe. Only for a call that has not returned its key.
  std::optional<StepRequest> Withdrawal() const;

  const State& state() const { return state_; }
  const etcdserverpb::ResponseHeader& header() const { return header_; }  // the newest

 private:
  void UseLease(std::int64_t lease);
  etcdserverpb::TxnRequest Write() const;
  Status TakeWrite(const etcdserverpb::TxnResponse& txn);
  void PrepareClaim(const mvccpb::KeyValue& own, bool oldest);
  Status TakeConfirmation(const etcdserverpb::RangeResponse& range);
  Status Lost();

  std::optional<std::string> value_;
  State state_;
  etcdserverpb::ResponseHeader header_;
};

}  // namespace coppice::api
