#include "common/backup/etcd_rows.h"

#include <cstdint>
#include <limits>

#include "common/base/coding.h"

namespace coppice::backup {
namespace {

constexpr std::size_t kRevisionBytes = 8 + 1 + 8;

// Returns false if a field of an mvccpb.KeyValue has the wrong type.
bool ReadField(const WireField& field, mvcc::Record::Fields& fields) {
  const auto number = static_cast<std::int64_t>(field.varint);
  if (field.number == 1) fields.key = field.bytes;
  if (field.number == 2) fields.create = number;
  if (field.number == 3) fields.id.main = number;
  if (field.number == 4) fields.version = number;
  if (field.number == 5) fields.value = field.bytes;
  if (field.number == 6) fields.lease = number;
  const bool bytes = field.number == 1 || field.number == 5;
  return field.number > 6 || field.type == (bytes ? WireType::kBytes : WireType::kVarint);
}

}  // namespace

bool ParseEtcdKey(std::string_view key, mvcc::RowId& id, bool& tombstone) {
  if (key.size() < kRevisionBytes || key[8] != '_') return false;
  tombstone = key.substr(kRevisionBytes) == "t";
  const std::uint64_t sub = GetBe64(key.data() + 9);
  id.main = static_cast<Revision>(GetBe64(key.data()));
  id.sub = static_cast<std::uint32_t>(sub);
  return (tombstone || key.size() == kRevisionBytes) && id.main >= 0 &&
         sub <= std::numeric_limits<std::uint32_t>::max();
}

mvcc::RecordPtr ParseEtcdValue(std::string_view value, mvcc::RowId id, bool tombstone) {
  mvcc::Record::Fields fields;
  WireReader in(value);
  for (WireField field; in.Next(field);) {
    if (!ReadField(field, fields)) return nullptr;
  }
  if (in.failed() || fields.key.empty()) return nullptr;
  if (tombstone) return mvcc::Record::MakeTombstone(fields.key, id);
  const bool whole = fields.id.main == id.main && fields.version > 0 && fields.create > 0 &&
                     fields.create <= id.main;
  fields.id = id;
  return whole ? mvcc::Record::Make(fields) : nullptr;
}

std::string EtcdLeaseKey(std::int64_t id) {
  std::string key;
  PutBe64(key, static_cast<std::uint64_t>(id));
  return key;
}

std::string EtcdLease(const mvcc::Lease& lease) {
  std::string value;
  PutIntField(value, 1, static_cast<std::uint64_t>(lease.id));
  PutIntField(value, 2, static_cast<std::uint64_t>(lease.ttl));
  PutIntField(value, 3, static_cast<std::uint64_t>(lease.remaining));
  return value;
}

bool ParseEtcdLease(std::string_view bytes, mvcc::Lease& lease) {
  WireReader in(bytes);
  for (WireField field; in.Next(field);) {
    if (field.number > 3) continue;
    if (field.type != WireType::kVarint) return false;
    std::int64_t* const values[] = {&lease.id, &lease.ttl, &lease.remaining};
    *values[field.number - 1] = static_cast<std::int64_t>(field.varint);
  }
  return !in.failed() && lease.id != 0 && lease.ttl > 0;
}

}  // namespace coppice::backup
