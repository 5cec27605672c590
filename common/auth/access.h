#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "absl/container/inlined_vector.h"
#include "common/auth/rules.h"
#include "common/mvcc_types/ops.h"

namespace coppice::auth {

// Finds the first key at or after `from` that is attached to `lease`. Returns false if there is
// none.
using LeaseKeys =
    std::function<bool(std::int64_t lease, std::string_view from, std::string_view& key)>;

// Access is what one caller may do under one version of the rules. Every check returns kNone,
// kUserEmpty, kInvalidToken or kPermissionDenied. It points into the rules' tables, which must
// outlive it. Pure. Thread: any.
class Access {
 public:
  // Allows everything, as when authentication is off.
  Access() = default;
  // `epoch` is that of the user's login, or 0 for a user named by a certificate.
  Access(const Rules& rules, std::string_view user, std::uint64_t epoch);
  // `rules` may be null.
  static Access Of(const Rules* rules, const mvcc::Actor& actor);
  // Refuses everything with `error`.
  static Access Refusing(mvcc::Error error);

  // Null for a caller that is refused, for the cluster itself, and while authentication is off.
  const User* user() const { return user_; }
  bool unrestricted() const { return unrestricted_; }

  // Anonymous callers pass this check, but a bad token does not.
  mvcc::Error CheckAnyone() const;
  mvcc::Error CheckUser() const { return error_; }
  mvcc::Error CheckRoot() const;
  mvcc::Error CheckCluster() const;
  // `right` is kRead or kWrite. The caller's roles together must cover the whole range.
  mvcc::Error CheckRange(Right right, const mvcc::KeyRange& range) const;
  // Checks all keys of the lease with one seek for each of the caller's ranges that holds any.
  mvcc::Error CheckLease(Right right, std::int64_t lease, const LeaseKeys& keys) const;
  // Checks the compares and both branches, at every depth.
  mvcc::Error CheckTxn(const mvcc::TxnOp& txn, const LeaseKeys& keys) const;
  mvcc::Error CheckCommand(const mvcc::Command& command, const LeaseKeys& keys) const;

 private:
  class Operations;

  // Returns the range that contains `key` and ends last, or null.
  const mvcc::KeyRange* Reach(Right right, std::string_view key) const;
  mvcc::Error Verdict(bool allowed) const;

  mvcc::Error error_ = mvcc::Error::kNone;
  bool unrestricted_ = true;
  const User* user_ = nullptr;
  absl::InlinedVector<const Role*, 4> roles_;
};

// Checks a command as it is applied. One without an actor was proposed either by the cluster itself
// or while authentication was off.
mvcc::Error CheckApplied(const Rules& rules, const mvcc::Actor& actor, const mvcc::Command& command,
                         const LeaseKeys& keys);

// Whether the error refuses the caller, and not the request.
inline bool IsRefusal(mvcc::Error error) {
  return error == mvcc::Error::kUserEmpty || error == mvcc::Error::kInvalidToken ||
         error == mvcc::Error::kPermissionDenied;
}

}  // namespace coppice::auth
