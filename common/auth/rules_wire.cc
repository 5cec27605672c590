#include "common/auth/rules_wire.h"

#include <array>
#include <memory>
#include <optional>
#include <utility>

#include "common/auth/rows.h"
#include "common/base/coding.h"

namespace coppice::auth {
namespace {

// Of an update. One without a table or the sessions leaves them as they are.
enum UpdateField : std::uint8_t { kState = 1, kUsers, kRoles, kSessions, kUpdateFieldsEnd };
// Of a table, once for each entry.
enum EntryField : std::uint8_t { kSameEntry = 1, kNewEntry };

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

}  // namespace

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

bool ApplyRulesUpdate(std::string_view payload, RulesPtr& rules, Index* sent) {
  std::array<std::optional<std::string_view>, kUpdateFieldsEnd> fields;
  const bool split = VisitFields(payload, [&](std::uint32_t field, auto, std::string_view bytes) {
    if (field < fields.size()) fields[field] = bytes;
    return true;
  });
  const auto& [unused, state, users, roles, sessions] = fields;
  Rules next;
  if (!split || !state || !DecodeRulesState(*state, next)) return false;
  if (sent != nullptr) *sent = next.index;
  if (rules != nullptr) {
    if (next.index <= rules->index) return true;
    next.users = rules->users;
    next.roles = rules->roles;
    next.sessions = rules->sessions;
  }
  if ((users && !ReadTable(*users, next.users)) || (roles && !ReadTable(*roles, next.roles))) {
    return false;
  }
  if (sessions) {
    auto decoded = std::make_shared<Sessions>();
    if (!DecodeSessions(*sessions, *decoded)) return false;
    next.sessions = std::move(decoded);
  }
  rules = std::make_shared<const Rules>(std::move(next));
  return true;
}

}  // namespace coppice::auth
