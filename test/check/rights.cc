#include "test/check/rights.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <variant>

namespace coppice::loadgen {
namespace {

using ChangeKind = auth::Change::Kind;
constexpr const char* kRootName = "root";

struct NeedsCollector {
  void operator()(const mvcc::RangeOp& op) { needs.read.push_back(op.range); }
  void operator()(const mvcc::PutOp& op) {
    Writes(mvcc::KeyRange::FromWire(op.key, ""), op.prev_kv);
    if (op.lease != 0) needs.leases.push_back(op.lease);
  }
  void operator()(const mvcc::DeleteOp& op) { Writes(op.range, op.prev_kv); }
  void operator()(const mvcc::TxnOp& txn) {
    for (const mvcc::Compare& compare : txn.compares) needs.read.push_back(compare.range);
    for (const mvcc::Op& op : txn.success) std::visit(*this, op);
    for (const mvcc::Op& op : txn.failure) std::visit(*this, op);
  }
  void operator()(const std::unique_ptr<mvcc::TxnOp>& txn) { (*this)(*txn); }
  void operator()(const mvcc::LeaseGrantOp& /*op*/) {}
  void operator()(const mvcc::LeaseRevokeOp& op) { needs.leases.push_back(op.id); }
  void operator()(const auto& /*op*/) { needs.root = true; }

  void Writes(const mvcc::KeyRange& range, bool reads) {
    needs.write.push_back(range);
    if (reads) needs.read.push_back(range);
  }

  Needs& needs;
};

}  // namespace

Needs NeedsOf(const mvcc::Command& command) {
  Needs needs;
  std::visit(NeedsCollector{needs}, command);
  return needs;
}

bool AuthState::Apply(const auth::Change& change) {
  bool changed = false;
  switch (change.kind) {
    case ChangeKind::kEnable:
      return Enable();
    case ChangeKind::kDisable:
      changed = std::exchange(enabled, false);
      break;
    case ChangeKind::kAddUser:
      changed = users.emplace(change.user, User{change.password, {}, auth_revision + 1}).second;
      break;
    case ChangeKind::kDeleteUser:
    case ChangeKind::kSetPassword:
    case ChangeKind::kGrantRole:
    case ChangeKind::kRevokeRole:
      changed = users.contains(change.user) && ChangeUser(change);
      break;
    case ChangeKind::kAddRole:
      changed = roles.emplace(change.role, Role()).second;
      break;
    case ChangeKind::kDeleteRole:
    case ChangeKind::kGrantPermission:
    case ChangeKind::kRevokePermission:
      changed = roles.contains(change.role) && ChangeRole(change);
      break;
    case ChangeKind::kSetTokenKey:
    case ChangeKind::kImport:  // only in attached clusters, whose logs are not replayed
    case ChangeKind::kTick:
      break;
  }
  auth_revision += changed ? 1 : 0;
  return changed;
}

// As in etcd, this does not raise the auth revision.
bool AuthState::Enable() {
  const auto root = users.find(kRootName);
  if (enabled || root == users.end() || !root->second.roles.contains(kRootName)) return false;
  enabled = true;
  for (auto& [name, user] : users) user.epoch = auth_revision;
  return true;
}

bool AuthState::ChangeUser(const auth::Change& change) {
  User& user = users.at(change.user);
  const bool protects = enabled && change.user == kRootName;
  if (change.kind == ChangeKind::kDeleteUser) return !protects && users.erase(change.user) > 0;
  if (change.kind == ChangeKind::kRevokeRole) {
    return !(protects && change.role == kRootName) && user.roles.erase(change.role) > 0;
  }
  if (change.kind == ChangeKind::kGrantRole) {
    const bool exists = change.role == kRootName || roles.contains(change.role);
    return exists && user.roles.insert(change.role).second;
  }
  user.hash = change.password;
  user.epoch = auth_revision + 1;
  return true;
}

bool AuthState::ChangeRole(const auth::Change& change) {
  if (change.kind == ChangeKind::kDeleteRole) {
    if (enabled && change.role == kRootName) return false;
    roles.erase(change.role);
    for (auto& [name, user] : users) user.roles.erase(change.role);
    return true;
  }
  Role& role = roles.at(change.role);
  const std::pair range(change.permission.key, change.permission.range_end);
  if (change.kind == ChangeKind::kRevokePermission) return role.erase(range) > 0;
  role[range] = change.permission.right;
  return true;
}

// The first key that is not covered is the range's first one, or the end of a granted range.
bool AuthState::Covers(const User& user, auth::Right right, const mvcc::KeyRange& range) const {
  std::vector<mvcc::KeyRange> granted;
  for (const auto& [name, role] : roles) {
    if (!user.roles.contains(name)) continue;
    for (const auto& [keys, held] : role) {
      if (held != right && held != auth::Right::kReadWrite) continue;
      granted.push_back(mvcc::KeyRange::FromWire(keys.first, keys.second));
    }
  }
  const auto covered = [&granted](const std::string& key) {
    return std::any_of(granted.begin(), granted.end(),
                       [&key](const mvcc::KeyRange& each) { return each.Contains(key); });
  };
  return covered(range.begin) &&
         std::all_of(granted.begin(), granted.end(), [&](const mvcc::KeyRange& each) {
           return each.unbounded || !range.Contains(each.end) || covered(each.end);
         });
}

mvcc::Error AuthState::Judge(const std::string& user, std::uint64_t epoch,
                             const Needs& needs) const {
  if (!enabled) return mvcc::Error::kNone;
  if (user.empty()) return mvcc::Error::kUserEmpty;
  const auto found = users.find(user);
  if (epoch != 0 && (found == users.end() || found->second.epoch != epoch)) {
    return mvcc::Error::kInvalidToken;
  }
  if (found == users.end()) return mvcc::Error::kPermissionDenied;
  if (found->second.roles.contains(kRootName)) return mvcc::Error::kNone;
  const auto has = [&](auth::Right right, const std::vector<mvcc::KeyRange>& ranges) {
    return std::all_of(ranges.begin(), ranges.end(), [&](const mvcc::KeyRange& range) {
      return Covers(found->second, right, range);
    });
  };
  const bool allowed =
      !needs.root && has(auth::Right::kRead, needs.read) && has(auth::Right::kWrite, needs.write);
  return allowed ? mvcc::Error::kNone : mvcc::Error::kPermissionDenied;
}

}  // namespace coppice::loadgen
