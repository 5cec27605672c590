#include "common/auth/rules_wire.h"

#include <array>
#include <memory>
#include <optional>
#include <utility>

#include "common/auth/rows.h"
#include "common/auth/sessions_delta.h"
#include "common/base/coding.h"

namespace coppice::auth {
namespace {

// A delta without kBase starts from nothing. Fields 2 to 4 are reserved.
enum DeltaField : std::uint8_t {
  kState = 1,
  kRevokedAt = 5,
  kBase,
  kUsersDelta,
  kRolesDelta,
  kSessionsDelta,
  kFieldsEnd
};
// Of a table, once for each entry that has changed. Field 1 is reserved.
enum EntryField : std::uint8_t { kNewEntry = 2, kRemovedEntry };

struct UpdateFields {
  std::array<std::optional<std::string_view>, kFieldsEnd> bytes{};
  std::array<std::uint64_t, kFieldsEnd> numbers{};
};

std::string EncodeEntry(const Role& role) {
  return EncodeRole(role);
}

std::string EncodeEntry(const User& user) {
  std::string out;
  PutLe(out, user.epoch);
  return out + EncodeUser({.name = user.name, .roles = user.roles});
}

bool DecodeEntry(std::string_view bytes, std::shared_ptr<const Role>& entry) {
  Role role;
  if (!DecodeRole(bytes, role)) return false;
  entry = MakeRole(std::move(role));
  return true;
}

bool DecodeEntry(std::string_view bytes, std::shared_ptr<const User>& entry) {
  User user;
  if (!WireReader(bytes).Fixed(user.epoch)) return false;
  if (!DecodeUser(bytes.substr(sizeof(user.epoch)), user)) return false;
  entry = MakeUser(std::move(user));
  return true;
}

template <typename Entry>
void PutTableDelta(std::string& out, DeltaField field, const Table<Entry>& base,
                   const Table<Entry>& table) {
  std::string entries;
  table.VisitChangesSince(base, [&entries](std::string_view name, const Entry* entry) {
    if (entry == nullptr) return PutMessageField(entries, kRemovedEntry, name);
    PutMessageField(entries, kNewEntry, EncodeEntry(*entry));
  });
  PutBytesField(out, field, entries);
}

template <typename Entry>
bool ReadTableDelta(std::string_view entries, std::shared_ptr<const Table<Entry>>& table) {
  auto next = std::make_shared<Table<Entry>>(*table);
  const bool read = VisitFields(entries, [&](std::uint32_t field, auto, std::string_view bytes) {
    if (field == kRemovedEntry) {
      next->erase(bytes);
      return true;
    }
    std::shared_ptr<const Entry> entry;
    if (field != kNewEntry || !DecodeEntry(bytes, entry)) return false;
    PutEntry(*next, std::move(entry));
    return true;
  });
  table = std::move(next);
  return read;
}

// Completes `next`, which has the delta's state. Returns null if it cannot.
RulesPtr ReadDelta(const UpdateFields& fields, const RulesPtr& base, const RulesPtr& newest,
                   Rules next) {
  if (fields.numbers[kBase] != 0) {
    if (base == nullptr || base->index != Index(fields.numbers[kBase])) return nullptr;
    next.users = base->users;
    next.roles = base->roles;
    next.sessions = base->sessions;
  }
  // Every backend sends each change, and all connections share the result of the first.
  if (newest != nullptr && newest->index == next.index) return newest;
  next.revoked_at = fields.numbers[kRevokedAt];
  const auto& users = fields.bytes[kUsersDelta];
  const auto& roles = fields.bytes[kRolesDelta];
  if (users && !ReadTableDelta(*users, next.users)) return nullptr;
  if (roles && !ReadTableDelta(*roles, next.roles)) return nullptr;
  if (const auto& sessions = fields.bytes[kSessionsDelta]) {
    auto decoded = std::make_shared<Sessions>();
    if (!DecodeSessionsDelta(*sessions, *next.sessions, *decoded)) return nullptr;
    next.sessions = std::move(decoded);
  }
  return std::make_shared<const Rules>(std::move(next));
}

}  // namespace

std::string EncodeRulesDelta(const Rules* sent, const Rules& rules) {
  // Index 0 names no version: restored rules have it, and so do the empty ones that a node sends
  // while it withholds its data.
  const Rules empty;
  const bool follows = sent != nullptr && sent->index != Index() && rules.index != Index();
  const Rules& base = follows ? *sent : empty;
  std::string out;
  PutMessageField(out, kState, EncodeRulesState(rules));
  PutIntField(out, kRevokedAt, rules.revoked_at);
  PutIntField(out, kBase, base.index.value());
  PutTableDelta(out, kUsersDelta, *base.users, *rules.users);
  PutTableDelta(out, kRolesDelta, *base.roles, *rules.roles);
  if (base.sessions != rules.sessions) {
    PutMessageField(out, kSessionsDelta, EncodeSessionsDelta(*base.sessions, *rules.sessions));
  }
  return out;
}

bool ApplyRulesUpdate(std::string_view payload, RulesPtr& newest, ReceivedRules& connection) {
  UpdateFields fields;
  const bool split = VisitFields(payload, [&](std::uint32_t field, auto number, auto bytes) {
    if (field >= kFieldsEnd) return true;
    fields.numbers[field] = number;
    fields.bytes[field] = bytes;
    return true;
  });
  Rules next;
  const auto& state = fields.bytes[kState];
  if (!split || !state || !DecodeRulesState(*state, next)) return false;
  const RulesPtr rules = ReadDelta(fields, connection.base, newest, std::move(next));
  if (rules == nullptr) return false;
  connection.base = rules;
  if (newest == nullptr || newest->index < rules->index) newest = rules;
  return true;
}

}  // namespace coppice::auth
