#include "common/auth/change.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "common/auth/rows.h"

namespace coppice::auth {
namespace {

using mvcc::Error;

template <typename Entry>
std::size_t BytesOf(const Table<Entry>& table) {
  return table.bytes() + table.size() * kRowOverhead;
}

bool SameRange(const Permission& a, const Permission& b) {
  return a.key == b.key && a.range_end == b.range_end;
}

// Whether every open stream keeps its login and its rights after this successful change.
bool OnlyAdds(const Change& change, const Rules& before) {
  using Kind = Change::Kind;
  if (change.kind == Kind::kGrantPermission) {
    return std::ranges::none_of(
        before.FindRole(change.role)->permissions,
        [&change](const Permission& held) { return SameRange(held, change.permission); });
  }
  return change.kind == Kind::kAddUser || change.kind == Kind::kAddRole ||
         change.kind == Kind::kGrantRole || change.kind == Kind::kTick ||
         change.kind == Kind::kSetTokenKey;
}

// Editor makes the next version of the rules. `changed` tells whether there is one.
class Editor {
 public:
  Editor(Rules rules, const Change& change) : next(std::move(rules)), change_(change) {}

  Error Run() {
    switch (change_.kind) {
      case Change::Kind::kEnable:
        return Enable();
      case Change::Kind::kDisable:
        return Disable();
      case Change::Kind::kAddUser:
        return AddUser();
      case Change::Kind::kDeleteUser:
        return DeleteUser();
      case Change::Kind::kSetPassword:
        return SetPassword();
      case Change::Kind::kGrantRole:
        return GrantRole();
      case Change::Kind::kRevokeRole:
        return RevokeRole();
      case Change::Kind::kAddRole:
        if (next.FindRole(change_.role) != nullptr) return Error::kRoleExists;
        return Put(next.roles, MakeRole({.name = change_.role}));
      case Change::Kind::kDeleteRole:
        return DeleteRole();
      case Change::Kind::kGrantPermission:
      case Change::Kind::kRevokePermission:
        return SetPermission();
      case Change::Kind::kSetTokenKey:
        if (next.enabled && next.TokenKeyFor(change_.cluster).empty()) SetTokenKey();
        break;
      case Change::Kind::kTick:
        Tick();
        break;
      case Change::Kind::kImport:
        return Import();
    }
    return Error::kNone;
  }

  Rules next;
  bool changed = false;

 private:
  Error Revised() {
    ++next.revision;
    changed = true;
    return Error::kNone;
  }

  // The limits refuse only growth, so that rules restored from a larger backup can be reduced.
  template <typename Entry>
  Error Put(std::shared_ptr<const Table<Entry>>& table, std::shared_ptr<const Entry> entry) {
    const Entry* const old = FindEntry(*table, entry->name);
    const bool grows = old == nullptr || old->bytes < entry->bytes;
    if (grows && entry->bytes > kRowBytesMax) return Error::kRulesTooLarge;
    auto edited = std::make_shared<Table<Entry>>(*table);
    PutEntry(*edited, std::move(entry));
    table = std::move(edited);
    if (grows && BytesOf(*next.users) + BytesOf(*next.roles) > kRulesBytesMax) {
      return Error::kRulesTooLarge;
    }
    return Revised();
  }

  template <typename Entry>
  static void Erase(std::shared_ptr<const Table<Entry>>& table, std::string_view name) {
    auto edited = std::make_shared<Table<Entry>>(*table);
    edited->erase(name);
    table = std::move(edited);
  }

  void SetTokenKey() {
    next.token_key = change_.token_key;
    next.token_key_cluster = change_.cluster;
    next.sessions = std::make_shared<const Sessions>(Sessions{.step = TickSeconds(change_.ttl)});
    changed = true;
  }

  void Tick() {
    if (!next.enabled || change_.clock != next.sessions->clock) return;
    next.sessions =
        std::make_shared<const Sessions>(next.sessions->AfterTick(change_.ttl, change_.used));
    changed = true;
  }

  Error Enable() {
    if (next.enabled) return Error::kNone;
    const User* const root = next.FindUser(kRoot);
    if (root == nullptr) return Error::kRootUserMissing;
    if (!root->HasRole(kRoot)) return Error::kRootRoleMissing;
    next.enabled = true;
    next.base_epoch = next.revision;
    SetTokenKey();
    return Error::kNone;
  }

  Error Disable() {
    if (!std::exchange(next.enabled, false)) return Error::kNone;
    next.token_key.clear();
    next.sessions = std::make_shared<const Sessions>();
    return Revised();
  }

  // The leader's SessionKeeper draws the token key that an enabled cluster lacks.
  Error Import() {
    if (change_.revision < next.revision) return Error::kInvalidAuthChange;
    auto users = std::make_shared<Table<User>>();
    auto roles = std::make_shared<Table<Role>>();
    for (const std::string& bytes : change_.users) {
      User user;
      if (!DecodeUser(bytes, user)) return Error::kInvalidAuthChange;
      const User* const old = next.FindUser(user.name);
      // Here `used` numbers the users whose logins end, from 1. Releases before 0.11 ignore it.
      const bool ends = std::ranges::binary_search(change_.used, users->size() + 1);
      user.epoch = old != nullptr && !ends ? old->epoch : change_.revision;
      if (old != nullptr && change_.no_password) {
        user.password = old->password;
        user.no_password = old->no_password;
      }
      PutEntry(*users, MakeUser(std::move(user)));
    }
    for (const std::string& bytes : change_.roles) {
      Role role;
      if (!DecodeRole(bytes, role)) return Error::kInvalidAuthChange;
      PutEntry(*roles, MakeRole(std::move(role)));
    }
    const bool switched = std::exchange(next.enabled, change_.enabled) != change_.enabled;
    if (switched) {
      next.token_key.clear();
      next.sessions = std::make_shared<const Sessions>();
    }
    if (switched || change_.ends_logins) next.base_epoch = change_.revision;
    next.revision = change_.revision;
    next.users = std::move(users);
    next.roles = std::move(roles);
    changed = true;
    return Error::kNone;
  }

  Error AddUser() {
    if (next.FindUser(change_.user) != nullptr) return Error::kUserExists;
    return Put(next.users, MakeUser({.name = change_.user,
                                     .password = change_.password,
                                     .no_password = change_.no_password,
                                     .epoch = next.revision + 1}));
  }

  Error DeleteUser() {
    if (next.enabled && change_.user == kRoot) return Error::kInvalidAuthChange;
    if (next.FindUser(change_.user) == nullptr) return Error::kUserNotFound;
    Erase(next.users, change_.user);
    return Revised();
  }

  Error SetPassword() {
    const User* const old = next.FindUser(change_.user);
    if (old == nullptr) return Error::kUserNotFound;
    User user = *old;
    user.password = user.no_password ? "" : change_.password;
    user.epoch = next.revision + 1;
    return Put(next.users, MakeUser(std::move(user)));
  }

  Error GrantRole() {
    const User* const old = next.FindUser(change_.user);
    if (old == nullptr) return Error::kUserNotFound;
    if (change_.role != kRoot && next.FindRole(change_.role) == nullptr)
      return Error::kRoleNotFound;
    if (old->HasRole(change_.role)) return Error::kNone;
    User user = *old;
    user.roles.push_back(change_.role);
    return Put(next.users, MakeUser(std::move(user)));
  }

  Error RevokeRole() {
    if (next.enabled && change_.user == kRoot && change_.role == kRoot) {
      return Error::kInvalidAuthChange;
    }
    const User* const old = next.FindUser(change_.user);
    if (old == nullptr) return Error::kUserNotFound;
    if (!old->HasRole(change_.role)) return Error::kRoleNotGranted;
    return Put(next.users, WithoutRole(*old));
  }

  std::shared_ptr<const User> WithoutRole(User user) const {
    std::erase(user.roles, change_.role);
    return MakeUser(std::move(user));
  }

  Error DeleteRole() {
    if (next.enabled && change_.role == kRoot) return Error::kInvalidAuthChange;
    if (next.FindRole(change_.role) == nullptr) return Error::kRoleNotFound;
    Erase(next.roles, change_.role);
    auto users = std::make_shared<Table<User>>(*next.users);
    for (const auto& [name, user] : *next.users) {
      if (user->HasRole(change_.role)) PutEntry(*users, WithoutRole(*user));
    }
    next.users = std::move(users);
    return Revised();
  }

  // A grant replaces any other of the same range.
  Error SetPermission() {
    const Role* const old = next.FindRole(change_.role);
    if (old == nullptr) return Error::kRoleNotFound;
    Role role{.name = old->name, .permissions = old->permissions};
    const std::size_t erased = std::erase_if(role.permissions, [this](const Permission& held) {
      return SameRange(held, change_.permission);
    });
    if (change_.kind == Change::Kind::kGrantPermission) {
      role.permissions.push_back(change_.permission);
    } else if (erased == 0) {
      return Error::kPermissionNotGranted;
    }
    return Put(next.roles, MakeRole(std::move(role)));
  }

  const Change& change_;
};

}  // namespace

Error ApplyChange(const Change& change, Index index, RulesPtr& rules) {
  Editor editor(*rules, change);
  const Error error = editor.Run();
  if (error != Error::kNone || !editor.changed) return error;
  editor.next.index = index;
  if (!OnlyAdds(change, *rules)) editor.next.revoked_at = editor.next.revision;
  rules = std::make_shared<const Rules>(std::move(editor.next));
  return Error::kNone;
}

}  // namespace coppice::auth
