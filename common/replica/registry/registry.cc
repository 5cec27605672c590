#include "common/replica/registry/registry.h"

#include <fmt/format.h>

#include <span>
#include <utility>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/migration/url_fragments.h"
#include "common/mvcc/store.h"

namespace coppice::replica {
namespace {

constexpr std::string_view kNodeKey = "registry/node/";
constexpr std::string_view kBanKey = "registry/ban/";
constexpr std::string_view kVersionKey = "registry/version";
constexpr std::size_t kReasonMax = 1024;

std::string KeyOf(std::string_view prefix, NodeId id) {
  return fmt::format("{}{:016x}", prefix, id.value());
}

// The id at the end of a row's key; 0 if it is none.
NodeId IdOf(std::string_view key, std::string_view prefix) {
  if (key.size() != prefix.size() + 16 || key.substr(0, prefix.size()) != prefix) return NodeId(0);
  std::uint64_t value = 0;
  for (const char c : key.substr(prefix.size())) {
    const bool digit = c >= '0' && c <= '9';
    if (!digit && (c < 'a' || c > 'f')) return NodeId(0);
    value = value << 4 | static_cast<std::uint64_t>(digit ? c - '0' : c - 'a' + 10);
  }
  return NodeId(value);
}

std::string EncodeNode(const Registry::Node& node) {
  std::string registration;
  PutRegistration(registration, node.registration);
  std::string out;
  PutBytesField(out, 1, registration);
  PutIntField(out, 2, node.version);
  return out;
}

bool DecodeNode(std::string_view bytes, Registry::Node& out) {
  out = {};
  return ForEachField(
             bytes,
             [&](std::uint32_t field, std::uint64_t value) {
               if (field == 2) out.version = value;
               return true;
             },
             [&](std::uint32_t field, std::string_view value) {
               return field != 1 || ReadRegistration(value, out.registration);
             }) &&
         out.registration.id != NodeId(0);
}

std::string EncodeBan(NodeId id, const Registry::Ban& ban) {
  std::string out;
  PutIntField(out, 1, id.value());
  PutBytesField(out, 2, ban.reason);
  PutBytesField(out, 3, ban.name);
  return out;
}

bool DecodeBan(std::string_view bytes, NodeId& id, Registry::Ban& out) {
  out = {};
  id = NodeId(0);
  return ForEachField(
             bytes,
             [&](std::uint32_t field, std::uint64_t value) {
               if (field == 1) id = NodeId(value);
               return true;
             },
             [&](std::uint32_t field, std::string_view value) {
               if (field == 2) out.reason = value;
               if (field == 3) out.name = value;
               return true;
             }) &&
         id != NodeId(0);
}

// The fields of frame kRegistry.
constexpr std::uint32_t kVersionField = 1;
constexpr std::uint32_t kNodeField = 2;
constexpr std::uint32_t kBanField = 3;
constexpr std::uint32_t kGoneField = 4;
constexpr std::uint32_t kFromField = 5;
constexpr std::uint32_t kPartialField = 6;

struct DecodedFrame {
  std::uint64_t from = 0;
  std::uint64_t to = 0;
  bool partial = false;
  // In the frame's order: a node, a ban, or the id of a node that is gone.
  std::vector<std::variant<Registry::Node, std::pair<NodeId, Registry::Ban>, NodeId>> changes;
};

bool DecodeFrame(std::string_view bytes, DecodedFrame& out) {
  return ForEachField(
      bytes,
      [&](std::uint32_t field, std::uint64_t value) {
        if (field == kVersionField) out.to = value;
        if (field == kFromField) out.from = value;
        if (field == kPartialField) out.partial = value != 0;
        if (field == kGoneField) out.changes.emplace_back(NodeId(value));
        return true;
      },
      [&](std::uint32_t field, std::string_view value) {
        if (field == kNodeField) {
          return DecodeNode(value,
                            std::get<Registry::Node>(out.changes.emplace_back(Registry::Node())));
        }
        if (field != kBanField) return true;
        auto& [id, ban] = std::get<std::pair<NodeId, Registry::Ban>>(
            out.changes.emplace_back(std::pair<NodeId, Registry::Ban>()));
        return DecodeBan(value, id, ban);
      });
}

// What the rows that an entry wrote say to those that hold no store.
std::string FieldsOf(std::span<const mvcc::MetaWrite> rows) {
  std::string out;
  for (const mvcc::MetaWrite& row : rows) {
    if (const NodeId id = IdOf(row.key, kNodeKey); id != NodeId(0)) {
      row.value.empty() ? PutIntField(out, kGoneField, id.value())
                        : PutBytesField(out, kNodeField, row.value);
    } else if (IdOf(row.key, kBanKey) != NodeId(0)) {
      PutBytesField(out, kBanField, row.value);
    }
  }
  return out;
}

}  // namespace

std::string RegistryChanges::Frame() const {
  std::string out;
  out.reserve(fields.size() + 24);
  PutIntField(out, kVersionField, to);
  PutIntField(out, kFromField, from);
  if (partial) PutIntField(out, kPartialField, 1);
  return out + fields;
}

std::string EncodeRegistryChange(const RegistryChange& change) {
  std::string body;
  std::uint32_t field = 0;
  if (const auto* join = std::get_if<RegistryJoin>(&change)) {
    field = 1;
    PutRegistration(body, join->registration);
  } else if (const auto* expire = std::get_if<RegistryExpire>(&change)) {
    field = 2;
    PutIntField(body, 1, expire->id.value());
    PutIntField(body, 2, expire->version);
  } else {
    field = 3;
    const auto& remove = std::get<RegistryRemove>(change);
    PutIntField(body, 1, remove.id.value());
    PutBytesField(body, 2, remove.reason);
  }
  std::string out;
  PutBytesField(out, field, body);
  return out;
}

namespace {

bool DecodeExpire(std::string_view bytes, RegistryExpire& out) {
  return ForEachNumber(bytes, [&](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.id = NodeId(value);
    if (field == 2) out.version = value;
    return true;
  });
}

bool DecodeRemove(std::string_view bytes, RegistryRemove& out) {
  return ForEachField(
      bytes,
      [&](std::uint32_t field, std::uint64_t value) {
        if (field == 1) out.id = NodeId(value);
        return true;
      },
      [&](std::uint32_t field, std::string_view value) {
        if (field == 2) out.reason = value.substr(0, kReasonMax);
        return true;
      });
}

}  // namespace

bool DecodeRegistryChange(std::string_view bytes, RegistryChange& out) {
  bool found = false;
  const bool ok = ForEachField(
      bytes, [](std::uint32_t, std::uint64_t) { return true; },
      [&](std::uint32_t field, std::string_view value) {
        if (field < 1 || field > 3) return true;
        if (std::exchange(found, true)) return false;
        if (field == 1) return ReadRegistration(value, out.emplace<RegistryJoin>().registration);
        if (field == 2) return DecodeExpire(value, out.emplace<RegistryExpire>());
        return DecodeRemove(value, out.emplace<RegistryRemove>());
      });
  return ok && found;
}

void Registry::Clear() {
  const std::uint64_t changes = backend_changes_;
  *this = {};
  backend_changes_ = changes + 1;
}

void Registry::Put(Node node) {
  const NodeId id = node.registration.id;
  Erase(id);
  names_.emplace(node.registration.name, id);
  if (node.registration.role == NodeRole::kProxy) {
    ++proxies_;
  } else {
    ++backend_changes_;
  }
  nodes_.emplace(id, std::move(node));
}

void Registry::Erase(NodeId id) {
  const auto found = nodes_.find(id);
  if (found == nodes_.end()) return;
  const Registration& node = found->second.registration;
  names_.erase({node.name, id});
  if (node.role == NodeRole::kProxy) {
    --proxies_;
  } else {
    ++backend_changes_;
  }
  nodes_.erase(found);
}

void Registry::EraseProxies() {
  for (auto it = nodes_.begin(); it != nodes_.end() && proxies_ > 0;) {
    const auto& [id, node] = *it++;
    if (node.registration.role == NodeRole::kProxy) Erase(id);
  }
}

bool Registry::LoadRow(std::string_view key, std::string_view value) {
  if (key == kVersionKey) {
    if (value.size() != sizeof(version_)) return false;
    version_ = GetLe<std::uint64_t>(value.data());
    return true;
  }
  if (const NodeId id = IdOf(key, kNodeKey); id != NodeId(0)) {
    Node node;
    if (!DecodeNode(value, node) || node.registration.id != id) return false;
    Put(std::move(node));
    return true;
  }
  if (const NodeId id = IdOf(key, kBanKey); id != NodeId(0)) {
    Ban ban;
    NodeId named;
    if (!DecodeBan(value, named, ban) || named != id) return false;
    bans_[id] = std::move(ban);
    return true;
  }
  return false;
}

const Registry::Node* Registry::Find(NodeId id) const {
  const auto found = nodes_.find(id);
  return found == nodes_.end() ? nullptr : &found->second;
}

const Registry::Ban* Registry::FindBan(NodeId id) const {
  const auto found = bans_.find(id);
  return found == bans_.end() ? nullptr : &found->second;
}

const Registry::Node* Registry::FindNamesake(const std::string& name, NodeId except) const {
  for (auto it = names_.lower_bound({name, NodeId()}); it != names_.end() && it->first == name;
       ++it) {
    if (it->second != except) return Find(it->second);
  }
  return nullptr;
}

void Registry::Take(const mvcc::MetaWrite& row) {
  if (!row.value.empty()) {
    COPPICE_CHECK(LoadRow(row.key, row.value), "a plan's rows are well formed");
  } else if (const NodeId id = IdOf(row.key, kNodeKey); id != NodeId(0)) {
    Erase(id);
  }
}

Registry::Outcome Registry::Apply(Index index, std::string_view payload,
                                  std::vector<mvcc::MetaWrite>& rows) {
  rows.clear();
  Outcome outcome = Plan(index, payload, rows);
  for (const mvcc::MetaWrite& row : rows) Take(row);
  return outcome;
}

Registry::Outcome Registry::Plan(Index index, std::string_view payload,
                                 std::vector<mvcc::MetaWrite>& rows) const {
  RegistryChange change;
  if (!DecodeRegistryChange(payload, change)) return {false, "a malformed registry change"};
  Outcome outcome;
  if (const auto* join = std::get_if<RegistryJoin>(&change)) {
    outcome = PlanJoin(index, *join, rows);
  } else if (const auto* expire = std::get_if<RegistryExpire>(&change)) {
    outcome = PlanExpire(*expire, rows);
  } else {
    outcome = PlanRemove(std::get<RegistryRemove>(change), rows);
  }
  if (outcome.changed) {
    outcome.changes = {version_, index.value(), FieldsOf(rows)};
    for (const mvcc::MetaWrite& row : rows) {
      if (const NodeId id = IdOf(row.key, kNodeKey); id != NodeId(0)) {
        outcome.changes.nodes.push_back(id);
      }
    }
    std::string version;
    PutLe(version, index.value());
    rows.push_back({std::string(kVersionKey), std::move(version)});
  }
  return outcome;
}

std::string Registry::WhyRefused(const Registration& r) const {
  if (std::string wrong = CheckRegistration(r); !wrong.empty()) return wrong;
  if (const Ban* ban = FindBan(r.id)) {
    return fmt::format("node {:x} was removed from the cluster: {}", r.id.value(), ban->reason);
  }
  if (const Node* known = Find(r.id); known != nullptr && known->registration.boot > r.boot) {
    return "a newer process has this node's id";
  }
  const Node* const holder = FindNamesake(r.name, r.id);
  if (holder != nullptr && holder->registration.boot >= r.boot) {
    return fmt::format("the name \"{}\" belongs to node {:x}, which started later", r.name,
                       holder->registration.id.value());
  }
  return {};
}

Registry::Outcome Registry::PlanJoin(Index index, const RegistryJoin& join,
                                     std::vector<mvcc::MetaWrite>& rows) const {
  const Registration& r = join.registration;
  if (std::string why = WhyRefused(r); !why.empty()) return {false, std::move(why)};
  const Node* const known = Find(r.id);
  if (known != nullptr && known->registration == r) return {};
  // Expiries in existing logs name the version that such an entry leaves unchanged.
  if (known != nullptr && migration::EqualInOldFields(known->registration, r)) {
    index = Index(known->version);
  }
  if (const Node* const holder = FindNamesake(r.name, r.id)) {
    rows.push_back({KeyOf(kNodeKey, holder->registration.id), {}});
  }
  rows.push_back({KeyOf(kNodeKey, r.id), EncodeNode({r, index.value()})});
  return {true, {}};
}

Registry::Outcome Registry::PlanExpire(const RegistryExpire& expire,
                                       std::vector<mvcc::MetaWrite>& rows) const {
  const Node* node = Find(expire.id);
  if (node == nullptr) return {};
  if (node->version != expire.version) return {false, "it has registered again since"};
  rows.push_back({KeyOf(kNodeKey, expire.id), {}});
  return {true, {}};
}

Registry::Outcome Registry::PlanRemove(const RegistryRemove& remove,
                                       std::vector<mvcc::MetaWrite>& rows) const {
  const Node* node = Find(remove.id);
  if (node == nullptr) return {false, "no learner or proxy has this id"};
  const Ban ban{remove.reason.substr(0, kReasonMax), node->registration.name};
  rows.push_back({KeyOf(kBanKey, remove.id), EncodeBan(remove.id, ban)});
  rows.push_back({KeyOf(kNodeKey, remove.id), {}});
  return {true, {}};
}

RegistryChanges Registry::Contents() const {
  RegistryChanges out{0, version_, {}};
  for (const auto& [id, node] : nodes_) PutBytesField(out.fields, kNodeField, EncodeNode(node));
  for (const auto& [id, ban] : bans_) PutBytesField(out.fields, kBanField, EncodeBan(id, ban));
  return out;
}

void Registry::AppendNode(const Node& node, std::string& fields) {
  PutBytesField(fields, kNodeField, EncodeNode(node));
}

void Registry::AppendBackends(std::string& fields) const {
  for (const auto& [id, node] : nodes_) {
    if (node.registration.role != NodeRole::kProxy) AppendNode(node, fields);
  }
  for (const auto& [id, ban] : bans_) PutBytesField(fields, kBanField, EncodeBan(id, ban));
}

void Registry::AppendBackend(NodeId id, std::string& fields) const {
  const Node* const node = Find(id);
  if (node != nullptr && node->registration.role != NodeRole::kProxy) {
    return AppendNode(*node, fields);
  }
  if (const Ban* const ban = FindBan(id)) PutBytesField(fields, kBanField, EncodeBan(id, *ban));
  PutIntField(fields, kGoneField, id.value());
}

std::vector<std::string> Registry::EncodeFrames(std::size_t bytes_max) const {
  const std::string head = RegistryChanges{0, version_, {}}.Frame();
  std::vector<std::string> frames{head};
  const auto add = [&](std::uint32_t field, const std::string& value) {
    if (frames.back().size() >= bytes_max) frames.push_back(head);
    PutBytesField(frames.back(), field, value);
  };
  for (const auto& [id, node] : nodes_) add(kNodeField, EncodeNode(node));
  for (const auto& [id, ban] : bans_) add(kBanField, EncodeBan(id, ban));
  return frames;
}

bool Registry::Update(std::string_view frame, std::vector<Registration>* touched) {
  DecodedFrame update;
  if (!DecodeFrame(frame, update)) return false;
  const bool next_part = update.from == 0 && update.to == version_;
  if (update.from != version_ && !next_part) return false;
  if (update.from != 0 && update.to <= update.from) return false;
  if (update.partial != partial_ && version_ != 0) return false;
  partial_ = update.partial;
  if (partial_) EraseProxies();
  const auto note = [&](NodeId id) {
    const Node* const node = touched == nullptr ? nullptr : Find(id);
    if (node != nullptr) touched->push_back(node->registration);
  };
  for (auto& change : update.changes) {
    if (auto* node = std::get_if<Node>(&change)) {
      const NodeId id = node->registration.id;
      note(id);
      Put(std::move(*node));
      note(id);
    } else if (auto* ban = std::get_if<std::pair<NodeId, Ban>>(&change)) {
      bans_[ban->first] = std::move(ban->second);
    } else {
      note(std::get<NodeId>(change));
      Erase(std::get<NodeId>(change));
    }
  }
  version_ = update.to;
  return true;
}

}  // namespace coppice::replica
