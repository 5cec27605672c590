#include "common/mvcc/record.h"

#include <cstring>
#include <new>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/flatten.h"
#include "common/mvcc/record_view.h"

namespace coppice::mvcc {
namespace {

// mvccpb.KeyValue's field numbers.
constexpr std::uint32_t kKey = 1;
constexpr std::uint32_t kCreateRevision = 2;
constexpr std::uint32_t kModRevision = 3;
constexpr std::uint32_t kVersion = 4;
constexpr std::uint32_t kValue = 5;
constexpr std::uint32_t kLease = 6;

// Every tag is one byte.
std::size_t IntSize(std::int64_t value) {
  return value == 0 ? 0 : 1 + VarintSize(static_cast<std::uint64_t>(value));
}
std::size_t BytesSize(std::string_view value) {
  return value.empty() ? 0 : 1 + VarintSize(value.size()) + value.size();
}
char* WriteInt(char* p, std::uint32_t field, std::int64_t value) {
  if (value == 0) return p;
  *p++ = static_cast<char>(WireTag(field, WireType::kVarint));
  return WriteVarint(p, static_cast<std::uint64_t>(value));
}
char* WriteBytes(char* p, std::uint32_t field, std::string_view value) {
  if (value.empty()) return p;
  *p++ = static_cast<char>(WireTag(field, WireType::kBytes));
  p = WriteVarint(p, value.size());
  std::memcpy(p, value.data(), value.size());
  return p + value.size();
}

bool ReadIntField(WireReader& in, std::int64_t& value) {
  std::uint64_t bits = 0;
  if (!in.Varint(bits)) return false;
  value = static_cast<std::int64_t>(bits);
  return true;
}

bool TakeFieldVarint(std::string_view& in, std::uint64_t& value) {
  for (int shift = 0; shift < 64 && !in.empty(); shift += 7) {
    const auto byte = static_cast<unsigned char>(in.front());
    in.remove_prefix(1);
    value |= static_cast<std::uint64_t>(byte & 0x7f) << shift;
    if (byte < 0x80) return true;
  }
  return false;
}

// `in` is not empty. Loading parses every row, and WireReader's calls show in its profile.
bool TakeField(std::string_view& in, Record::Fields& fields) {
  const auto tag = static_cast<unsigned char>(in.front());
  in.remove_prefix(1);
  std::uint64_t number = 0;
  if (!TakeFieldVarint(in, number)) return false;
  switch (tag) {
    case WireTag(kKey, WireType::kBytes):
      fields.key = in.substr(0, number);
      in.remove_prefix(fields.key.size());
      return fields.key.size() == number;
    case WireTag(kCreateRevision, WireType::kVarint):
      fields.create = static_cast<std::int64_t>(number);
      return true;
    case WireTag(kModRevision, WireType::kVarint):
      fields.id.main = static_cast<std::int64_t>(number);
      return true;
    case WireTag(kVersion, WireType::kVarint):
      fields.version = static_cast<std::int64_t>(number);
      return true;
    case WireTag(kLease, WireType::kVarint):
      fields.lease = static_cast<std::int64_t>(number);
      return true;
    case WireTag(kValue, WireType::kBytes):
      fields.value = std::exchange(in, {});
      return fields.value.size() == number;
    default:
      return false;
  }
}

// The size of the tag and the length in front of the bytes.
std::uint8_t OffsetOf(std::string_view bytes) {
  return static_cast<std::uint8_t>(BytesSize(bytes) - bytes.size());
}

// 0 if it is absent.
std::int64_t FindIntField(std::string_view numbers, std::uint32_t wanted) {
  WireReader in(numbers);
  std::uint32_t field = 0;
  WireType type{};
  std::int64_t value = 0;
  while (!in.done() && in.Tag(field, type) && ReadIntField(in, value)) {
    if (field == wanted) return value;
  }
  return 0;
}

}  // namespace

static_assert(sizeof(Record) == 32, "it is part of every key's memory");

Record::Record(const Fields& fields, std::size_t head_size)
    : size_(static_cast<std::uint32_t>(head_size + BytesSize(fields.value))),
      head_size_(static_cast<std::uint32_t>(head_size)),
      key_size_(static_cast<std::uint32_t>(fields.key.size())),
      mod_(fields.id.main),
      sub_(fields.id.sub),
      key_offset_(OffsetOf(fields.key)),
      value_offset_(OffsetOf(fields.value)),
      has_value_(true),
      has_lease_(fields.lease != 0),
      tombstone_(fields.version == 0) {}

Record::Record(const Record& whole, HeadOnly /*tag*/)
    : size_(whole.size_),
      head_size_(whole.head_size_),
      key_size_(whole.key_size_),
      mod_(whole.mod_),
      sub_(whole.sub_),
      key_offset_(whole.key_offset_),
      value_offset_(whole.value_offset_),
      has_value_(false),
      has_lease_(whole.has_lease_),
      tombstone_(whole.tombstone_),
      used_(false) {}

Record* Record::Allocate(const Fields& fields, std::size_t head_size) {
  const std::size_t size = HeaderSize(fields.version == 0) + head_size + BytesSize(fields.value);
  auto* record = new (::operator new(size)) Record(fields, head_size);
  record->SetCreateRevision(fields.create);
  return record;
}

void Record::SetCreateRevision(Revision create) {
  if (!tombstone_) std::memcpy(bytes() - sizeof(create), &create, sizeof(create));
}

std::string_view Record::numbers() const {
  return encoded_without_value().substr(key_offset_ + key_size_);
}

std::int64_t Record::version() const {
  return FindIntField(numbers(), kVersion);
}

std::int64_t Record::DecodeLease() const {
  return FindIntField(numbers(), kLease);
}

RecordPtr Record::Make(const Fields& fields) {
  const std::size_t head = BytesSize(fields.key) + IntSize(fields.create) +
                           IntSize(fields.id.main) + IntSize(fields.version) +
                           IntSize(fields.lease);
  Record* record = Allocate(fields, head);
  char* p = record->bytes();
  p = WriteBytes(p, kKey, fields.key);
  p = WriteInt(p, kCreateRevision, fields.create);
  p = WriteInt(p, kModRevision, fields.id.main);
  p = WriteInt(p, kVersion, fields.version);
  p = WriteInt(p, kLease, fields.lease);
  p = WriteBytes(p, kValue, fields.value);
  COPPICE_DCHECK(p == record->bytes() + record->size_);
  return RecordPtr::Adopt(record);
}

RecordPtr Record::MakeTombstone(std::string_view key, RowId id) {
  return Make({.key = key, .value = {}, .id = id});
}

COPPICE_FLATTEN bool ViewRecord(std::string_view encoded, RowId id, bool tombstone,
                                RecordView& out) {
  out = {.fields = {}, .encoded = encoded, .encoded_without_value = {}, .tombstone = tombstone};
  for (std::string_view in = encoded; !in.empty();) {
    if (!TakeField(in, out.fields)) return false;
  }
  out.fields.id.sub = id.sub;
  out.encoded_without_value = encoded.substr(0, encoded.size() - BytesSize(out.fields.value));
  return out.fields.id.main == id.main && tombstone == (out.fields.version == 0);
}

// It comes from the engine: whether anybody reads it will show.
COPPICE_FLATTEN RecordPtr Record::Parse(std::string_view encoded, RowId id, bool tombstone) {
  RecordView view;
  if (!ViewRecord(encoded, id, tombstone, view)) return nullptr;
  Record* record = Allocate(view.fields, view.encoded_without_value.size());
  std::memcpy(record->bytes(), encoded.data(), encoded.size());
  record->used_ = false;
  return RecordPtr::Adopt(record);
}

RecordPtr Record::MakeHead(const Record& whole) {
  const std::size_t size = whole.head_size_;
  auto* head = new (::operator new(whole.head_footprint())) Record(whole, HeadOnly{});
  head->SetCreateRevision(whole.create_revision());
  std::memcpy(head->bytes(), whole.bytes(), size);
  return RecordPtr::Adopt(head);
}

void Record::Destroy() const {
  this->~Record();
  ::operator delete(const_cast<Record*>(this));
}

}  // namespace coppice::mvcc
