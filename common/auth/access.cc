#include "common/auth/access.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <variant>
#include <vector>

namespace coppice::auth {

using mvcc::Error;

// Operations checks each kind of operation in one place, whether it stands alone or is nested.
class Access::Operations {
 public:
  Operations(const Access& access, const LeaseKeys& keys) : access_(access), keys_(keys) {}

  bool Allows(const mvcc::RangeOp& op) { return Covers(Right::kRead, op.range); }
  bool Allows(const mvcc::PutOp& op) {
    return access_.Reach(Right::kWrite, op.key) != nullptr &&
           (!op.prev_kv || access_.Reach(Right::kRead, op.key) != nullptr) &&
           (op.lease == 0 || WritesLease(op.lease));
  }
  bool Allows(const mvcc::DeleteOp& op) {
    return Covers(Right::kWrite, op.range) && (!op.prev_kv || Covers(Right::kRead, op.range));
  }
  bool Allows(const mvcc::TxnOp& txn) {
    const auto readable = [this](const mvcc::Compare& compare) {
      return Covers(Right::kRead, compare.range);
    };
    return std::all_of(txn.compares.begin(), txn.compares.end(), readable) && Allows(txn.success) &&
           Allows(txn.failure);
  }
  bool Allows(const std::unique_ptr<mvcc::TxnOp>& txn) { return Allows(*txn); }
  bool Allows(const std::vector<mvcc::Op>& ops) {
    return std::all_of(ops.begin(), ops.end(), [this](const mvcc::Op& op) {
      return std::visit([this](const auto& kind) { return Allows(kind); }, op);
    });
  }
  bool Allows(const mvcc::LeaseGrantOp& /*op*/) { return access_.user_ != nullptr; }
  bool Allows(const mvcc::LeaseRevokeOp& op) {
    return access_.user_ != nullptr && WritesLease(op.id);
  }
  // Every other command needs root, whose commands never get here.
  bool Allows(const auto& /*op*/) { return false; }

 private:
  bool Covers(Right right, const mvcc::KeyRange& range) const {
    return access_.CheckRange(right, range) == Error::kNone;
  }
  bool WritesLease(std::int64_t lease) {
    if (!first_lease_) {
      first_lease_ = lease;
    } else if (lease == *first_lease_ || !other_leases_.insert(lease).second) {
      return true;
    }
    return access_.CheckLease(Right::kWrite, lease, keys_) == Error::kNone;
  }

  const Access& access_;
  const LeaseKeys& keys_;
  // These are checked already; a failure ends the whole check. One lease needs no allocation.
  std::optional<std::int64_t> first_lease_;
  std::set<std::int64_t> other_leases_;
};

Access::Access(const Rules& rules, std::string_view user, std::uint64_t epoch)
    : unrestricted_(false), user_(rules.FindUser(user)) {
  if (user_ == nullptr || (epoch != 0 && epoch != rules.EpochOf(*user_))) {
    user_ = nullptr;
    error_ = epoch == 0 ? Error::kPermissionDenied : Error::kInvalidToken;
    return;
  }
  unrestricted_ = user_->HasRole(kRoot);
  if (unrestricted_) return;
  for (const std::string& name : user_->roles) {
    if (const Role* const role = rules.FindRole(name)) roles_.push_back(role);
  }
}

Access Access::Of(const Rules* rules, const mvcc::Actor& actor) {
  if (!IsEnabled(rules) || actor.kind == mvcc::Actor::Kind::kCluster) return {};
  if (actor.kind == mvcc::Actor::Kind::kAnonymous) return Refusing(Error::kUserEmpty);
  return {*rules, actor.user, actor.epoch};
}

Access Access::Refusing(Error error) {
  Access access;
  access.error_ = error;
  access.unrestricted_ = false;
  return access;
}

Error Access::Verdict(bool allowed) const {
  if (allowed) return CheckAnyone();
  return error_ == Error::kNone ? Error::kPermissionDenied : error_;
}

Error Access::CheckAnyone() const {
  return error_ == Error::kInvalidToken ? error_ : Error::kNone;
}

Error Access::CheckRoot() const {
  return Verdict(unrestricted_);
}

Error Access::CheckCluster() const {
  return Verdict(unrestricted_ && user_ == nullptr);
}

const mvcc::KeyRange* Access::Reach(Right right, std::string_view key) const {
  const mvcc::KeyRange* farthest = nullptr;
  for (const Role* role : roles_) {
    const mvcc::KeyRange* range =
        (right == Right::kRead ? role->readable : role->writable).Find(key);
    if (range == nullptr) continue;
    if (range->unbounded) return range;
    if (farthest == nullptr || farthest->end < range->end) farthest = range;
  }
  return farthest;
}

Error Access::CheckRange(Right right, const mvcc::KeyRange& range) const {
  if (unrestricted_) return Error::kNone;
  const mvcc::KeyRange* reach = Reach(right, range.begin);
  while (reach != nullptr && !reach->unbounded && (range.unbounded || reach->end < range.end)) {
    reach = Reach(right, reach->end);
  }
  return Verdict(reach != nullptr);
}

Error Access::CheckLease(Right right, std::int64_t lease, const LeaseKeys& keys) const {
  if (unrestricted_ || error_ != Error::kNone) return error_;
  std::string_view from;
  std::string_view key;
  while (keys(lease, from, key)) {
    const mvcc::KeyRange* const reach = Reach(right, key);
    if (reach == nullptr) return Error::kPermissionDenied;
    if (reach->unbounded) break;
    from = reach->end;
  }
  return Error::kNone;
}

Error Access::CheckTxn(const mvcc::TxnOp& txn, const LeaseKeys& keys) const {
  return Verdict(unrestricted_ || Operations(*this, keys).Allows(txn));
}

Error Access::CheckCommand(const mvcc::Command& command, const LeaseKeys& keys) const {
  if (unrestricted_) return Error::kNone;
  Operations operations(*this, keys);
  return Verdict(std::visit([&](const auto& op) { return operations.Allows(op); }, command));
}

Error CheckApplied(const Rules& rules, const mvcc::Actor& actor, const mvcc::Command& command,
                   const LeaseKeys& keys) {
  if (!rules.enabled) return Error::kNone;
  if (actor.kind == mvcc::Actor::Kind::kAnonymous) {
    // Only expiry names the entry that granted the lease. The leader checks a client's compaction
    // or alarm against current rules before it proposes one (StateAccess::Permit).
    const auto* const revoke = std::get_if<mvcc::LeaseRevokeOp>(&command);
    const bool own = (revoke != nullptr && revoke->granted != Index()) ||
                     std::holds_alternative<mvcc::LeaseCheckpointOp>(command) ||
                     std::holds_alternative<mvcc::CompactOp>(command) ||
                     std::holds_alternative<mvcc::AlarmOp>(command);
    if (own) return Error::kNone;
  }
  return Access::Of(&rules, actor).CheckCommand(command, keys);
}

}  // namespace coppice::auth
