#include "common/auth/rows.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/base/coding.h"

namespace coppice::auth {
namespace {

constexpr std::string_view kEtcdAuthRows = "etcd/auth";  // the prefix of the next four
constexpr std::string_view kEnabledRow = "etcd/auth/authEnabled";
constexpr std::string_view kRevisionRow = "etcd/auth/authRevision";
constexpr std::string_view kUserRows = "etcd/authUsers/";
constexpr std::string_view kRoleRows = "etcd/authRoles/";
constexpr std::string_view kOwnAuthRows = "auth/";  // the prefix of the next three
constexpr std::string_view kStateRow = "auth/state";
constexpr std::string_view kSessionsRow = "auth/sessions";
constexpr std::string_view kEpochRows = "auth/epoch/";

std::string RowKey(std::string_view prefix, std::string_view name) {
  return std::string(prefix).append(name);
}

std::string BigEndian(std::uint64_t number) {
  std::string bytes;
  PutBe64(bytes, number);
  return bytes;
}

// RulesLoader collects the rows under `auth/` first, and then those under `etcd/`.
struct RulesLoader {
  bool TakeOwn(std::string_view key, std::string_view value) {
    if (key == kSessionsRow) return DecodeSessions(value, *sessions);
    if (key == kStateRow) return DecodeRulesState(value, rules);
    if (!key.starts_with(kEpochRows) || value.size() != sizeof(std::uint64_t)) return false;
    epochs.emplace(key.substr(kEpochRows.size()), GetBe64(value.data()));
    return true;
  }

  bool TakeEtcds(std::string_view key, std::string_view value) {
    if (key == kEnabledRow) rules.enabled = value == "\x01";
    if (key == kRevisionRow) {
      if (value.size() != sizeof(std::uint64_t)) return false;
      rules.revision = std::max<std::uint64_t>(GetBe64(value.data()), 1);
    }
    if (key.starts_with(kUserRows)) {
      User user;
      if (!DecodeUser(value, user)) return false;
      user.name = key.substr(kUserRows.size());
      user.epoch = epochs[user.name];
      PutEntry(*users, MakeUser(std::move(user)));
    }
    if (key.starts_with(kRoleRows)) {
      Role role;
      if (!DecodeRole(value, role)) return false;
      role.name = key.substr(kRoleRows.size());
      PutEntry(*roles, MakeRole(std::move(role)));
    }
    return true;
  }

  Rules rules;
  std::map<std::string, std::uint64_t> epochs;
  const std::shared_ptr<Table<User>> users = std::make_shared<Table<User>>();
  const std::shared_ptr<Table<Role>> roles = std::make_shared<Table<Role>>();
  const std::shared_ptr<Sessions> sessions = std::make_shared<Sessions>();
};

}  // namespace

std::shared_ptr<const User> MakeUser(User user) {
  std::sort(user.roles.begin(), user.roles.end());
  user.bytes = EncodeUser(user).size();
  return std::make_shared<const User>(std::move(user));
}

std::shared_ptr<const Role> MakeRole(Role role) {
  std::stable_sort(role.permissions.begin(), role.permissions.end(),
                   [](const Permission& a, const Permission& b) { return a.key < b.key; });
  std::vector<mvcc::KeyRange> readable;
  std::vector<mvcc::KeyRange> writable;
  for (const Permission& permission : role.permissions) {
    const auto range = mvcc::KeyRange::FromWire(permission.key, permission.range_end);
    const bool both = permission.right == Right::kReadWrite;
    if (both || permission.right == Right::kRead) readable.push_back(range);
    if (both || permission.right == Right::kWrite) writable.push_back(range);
  }
  role.readable = RangeSet(std::move(readable));
  role.writable = RangeSet(std::move(writable));
  role.bytes = EncodeRole(role).size();
  return std::make_shared<const Role>(std::move(role));
}

std::string EncodePermission(const Permission& permission) {
  std::string out;
  PutIntField(out, 1, static_cast<std::uint64_t>(permission.right));
  PutBytesField(out, 2, permission.key);
  PutBytesField(out, 3, permission.range_end);
  return out;
}

bool DecodePermission(std::string_view bytes, Permission& permission) {
  return VisitFields(bytes, [&](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) permission.right = static_cast<Right>(std::min<std::uint64_t>(number, 127));
    if (field == 2) permission.key = text;
    if (field == 3) permission.range_end = text;
    return true;
  });
}

std::string EncodeUser(const User& user) {
  std::string out;
  PutBytesField(out, 1, user.name);
  PutBytesField(out, 2, user.password);
  for (const std::string& role : user.roles) PutMessageField(out, 3, role);
  std::string options;
  PutIntField(options, 1, user.no_password ? 1 : 0);
  PutMessageField(out, 4, options);
  return out;
}

bool DecodeUser(std::string_view bytes, User& user) {
  const auto option = [&user](std::uint32_t field, std::uint64_t number, std::string_view) {
    if (field == 1) user.no_password = number != 0;
    return true;
  };
  return VisitFields(bytes, [&](std::uint32_t field, std::uint64_t, std::string_view text) {
    if (field == 1) user.name = text;
    if (field == 2) user.password = text;
    if (field == 3) user.roles.emplace_back(text);
    return field != 4 || VisitFields(text, option);
  });
}

std::string EncodeRole(const Role& role) {
  std::string out;
  PutBytesField(out, 1, role.name);
  for (const Permission& each : role.permissions) PutMessageField(out, 2, EncodePermission(each));
  return out;
}

bool DecodeRole(std::string_view bytes, Role& role) {
  return VisitFields(bytes, [&](std::uint32_t field, std::uint64_t, std::string_view text) {
    if (field == 1) role.name = text;
    return field != 2 || DecodePermission(text, role.permissions.emplace_back());
  });
}

std::string EncodeSessions(const Sessions& sessions) {
  std::string out;
  PutLe(out, sessions.clock);
  PutLe(out, sessions.oldest);
  PutLe(out, sessions.step);
  for (const Sessions::Renewal& renewal : sessions.renewed) {
    PutLe(out, renewal.session);
    PutLe(out, renewal.used);
  }
  return out;
}

bool DecodeSessions(std::string_view bytes, Sessions& sessions) {
  WireReader in(bytes);
  if (!in.Fixed(sessions.clock) || !in.Fixed(sessions.oldest) || !in.Fixed(sessions.step)) {
    return false;
  }
  while (!in.done()) {
    Sessions::Renewal& renewal = sessions.renewed.emplace_back();
    if (!in.Fixed(renewal.session) || !in.Fixed(renewal.used)) return false;
  }
  return sessions.step > 0;
}

std::string EncodeSessionIds(std::span<const std::uint64_t> ids) {
  std::string out;
  for (const std::uint64_t id : ids) PutLe(out, id);
  return out;
}

bool DecodeSessionIds(std::string_view bytes, std::vector<std::uint64_t>& ids) {
  WireReader in(bytes);
  while (!in.done()) {
    if (!in.Fixed(ids.emplace_back())) return false;
  }
  return true;
}

std::string EncodeRulesState(const Rules& rules) {
  std::string out;
  PutIntField(out, 1, rules.index.value());
  PutIntField(out, 2, rules.enabled ? 1 : 0);
  PutIntField(out, 3, rules.revision);
  PutIntField(out, 4, rules.base_epoch);
  PutBytesField(out, 5, rules.token_key);
  PutIntField(out, 6, rules.token_key_cluster);
  return out;
}

bool DecodeRulesState(std::string_view bytes, Rules& rules) {
  return VisitFields(bytes, [&](std::uint32_t field, std::uint64_t number, std::string_view text) {
    if (field == 1) rules.index = Index(number);
    if (field == 2) rules.enabled = number != 0;
    if (field == 3) rules.revision = number;
    if (field == 4) rules.base_epoch = number;
    if (field == 5) rules.token_key = text;
    if (field == 6) rules.token_key_cluster = number;
    return true;
  });
}

void WriteChangedRows(const Rules& before, const Rules& after,
                      const std::function<void(std::string key, std::string value)>& write) {
  write(std::string(kStateRow), EncodeRulesState(after));
  write(std::string(kEnabledRow), std::string(1, after.enabled ? '\1' : '\0'));
  write(std::string(kRevisionRow), BigEndian(after.revision));
  if (before.sessions != after.sessions) {
    write(std::string(kSessionsRow), EncodeSessions(*after.sessions));
  }
  after.users->VisitChangesSince(*before.users, [&](std::string_view name, const User* user) {
    write(RowKey(kUserRows, name), user == nullptr ? "" : EncodeUser(*user));
    write(RowKey(kEpochRows, name), user == nullptr ? "" : BigEndian(user->epoch));
  });
  after.roles->VisitChangesSince(*before.roles, [&](std::string_view name, const Role* role) {
    write(RowKey(kRoleRows, name), role == nullptr ? "" : EncodeRole(*role));
  });
}

StatusOr<RulesPtr> LoadRules(
    const std::function<Status(std::string_view, const RowVisitor&)>& scan) {
  RulesLoader loader;
  bool good = true;
  COPPICE_RETURN_IF_ERROR(
      scan(kOwnAuthRows, [&](auto key, auto value) { good = loader.TakeOwn(key, value) && good; }));
  COPPICE_RETURN_IF_ERROR(scan(
      kEtcdAuthRows, [&](auto key, auto value) { good = loader.TakeEtcds(key, value) && good; }));
  Rules& rules = loader.rules;
  // Release 0.2 kept a backup's rows without reading them, and its stores must still open.
  if (!good && (rules.enabled || rules.index != Index())) {
    return MakeStatus(StatusCode::kDataLoss, "store: a user, role or session is malformed");
  }
  if (rules.index == Index()) rules.base_epoch = rules.revision;
  rules.revoked_at = rules.revision;
  rules.users = loader.users;
  rules.roles = loader.roles;
  rules.sessions = loader.sessions;
  return std::make_shared<const Rules>(std::move(rules));
}

}  // namespace coppice::auth
