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

// Of an update. One without a table or the sessions leaves them as they are.
enum UpdateField : std::uint8_t { kState = 1, kUsers, kRoles, kSessions };
// Of a delta, besides kState. Every delta has kRevokedAt, and one without kBase starts from
// nothing.
enum DeltaField : std::uint8_t {
  kRevokedAt = kSessions + 1,
  kBase,
  kUsersDelta,
  kRolesDelta,
  kSessionsDelta,
  kFieldsEnd
};
// Of a table, once for each entry. Only a delta has kRemovedEntry, and it has no kSameEntry.
enum EntryField : std::uint8_t { kSameEntry = 1, kNewEntry, kRemovedEntry };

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
void PutTable(std::string& out, UpdateField field, const Table<Entry>* sent,
              const Table<Entry>& table) {
  if (sent == &table) return;
  std::string entries;
  for (const auto& [name, entry] : table) {
    if (sent != nullptr && FindEntry(*sent, name) == entry.get()) {
      PutMessageField(entries, kSameEntry, name);
    } else {
      PutMessageField(entries, kNewEntry, EncodeEntry(*entry));
    }
  }
  PutMessageField(out, field, entries);
}

template <typename Entry>
bool ReadTable(std::string_view entries, std::shared_ptr<const Table<Entry>>& table) {
  auto next = std::make_shared<Table<Entry>>();
  const bool read = VisitFields(entries, [&](std::uint32_t field, auto, std::string_view bytes) {
    std::shared_ptr<const Entry> entry;
    if (field == kSameEntry) {
      const auto found = table->find(bytes);
      if (found == table->end()) return false;
      entry = found->second;
    } else if (field != kNewEntry || !DecodeEntry(bytes, entry)) {
      return false;
    }
    PutEntry(*next, std::move(entry));
    return true;
  });
  table = std::move(next);
  return read;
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

void CopyTables(const Rules& from, Rules& to) {
  to.users = from.users;
  to.roles = from.roles;
  to.sessions = from.sessions;
}

// These two complete `next`, which has the update's state, and return null if they cannot.
RulesPtr ReadUpdate(const UpdateFields& fields, const RulesPtr& newest, Rules next) {
  if (newest != nullptr) {
    if (next.index <= newest->index) return newest;
    CopyTables(*newest, next);
  }
  next.revoked_at = next.revision;
  const auto& users = fields.bytes[kUsers];
  const auto& roles = fields.bytes[kRoles];
  if (users && !ReadTable(*users, next.users)) return nullptr;
  if (roles && !ReadTable(*roles, next.roles)) return nullptr;
  if (const auto& sessions = fields.bytes[kSessions]) {
    auto decoded = std::make_shared<Sessions>();
    if (!DecodeSessions(*sessions, *decoded)) return nullptr;
    next.sessions = std::move(decoded);
  }
  return std::make_shared<const Rules>(std::move(next));
}

RulesPtr ReadDelta(const UpdateFields& fields, const RulesPtr& base, const RulesPtr& newest,
                   Rules next) {
  if (fields.numbers[kBase] != 0) {
    if (base == nullptr || base->index != Index(fields.numbers[kBase])) return nullptr;
    CopyTables(*base, next);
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

std::string EncodeRulesUpdate(const Rules* sent, const Rules& rules) {
  std::string out;
  PutMessageField(out, kState, EncodeRulesState(rules));
  PutTable(out, kUsers, sent == nullptr ? nullptr : sent->users.get(), *rules.users);
  PutTable(out, kRoles, sent == nullptr ? nullptr : sent->roles.get(), *rules.roles);
  if (sent == nullptr || sent->sessions != rules.sessions) {
    PutMessageField(out, kSessions, EncodeSessions(*rules.sessions));
  }
  return out;
}

bool IsRulesDelta(std::string_view payload) {
  return VarintFieldOf(payload, kRevokedAt) != 0;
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
  const Index index = next.index;
  const bool delta = IsRulesDelta(payload);
  const RulesPtr rules = delta ? ReadDelta(fields, connection.base, newest, std::move(next))
                               : ReadUpdate(fields, newest, std::move(next));
  if (rules == nullptr) return false;
  connection = {index, delta ? rules : nullptr};
  if (newest == nullptr || newest->index < index) newest = rules;
  return true;
}

}  // namespace coppice::auth
