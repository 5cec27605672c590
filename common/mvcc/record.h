#pragma once

#include <atomic>
#include <compare>
#include <cstdint>
#include <cstring>
#include <string_view>
#include <utility>

#include "common/base/check.h"
#include "common/base/ids.h"

namespace coppice::mvcc {

// Names one version of one key: its revision, and its place within that revision's transaction.
// It is also the key of the version's row in the engine.
struct RowId {
  Revision main = 0;
  std::uint32_t sub = 0;
  auto operator<=>(const RowId&) const = default;
};

class RecordPtr;

// One version of a key: immutable, made by the apply thread, read by any loop through a view or a
// watch batch. Its bytes are an encoded mvccpb.KeyValue with the value last, so that a get is one
// memcpy, keys_only a prefix of it, and a watch event the same bytes. A tombstone has key and
// mod_revision only (create_revision and version 0), as etcd sends it in a DELETE event.
//
// A *head* is a record whose value is in the engine only (values.h). It has all the rest, and knows
// how large the value is; value() and encoded() are not to be asked of it.
//
// Ownership: counted; the index, the watch ring and whoever holds a RecordPtr share it, and any
// thread may drop the last reference. One allocation: the bytes follow the object. There is one for
// every key, so the version and the lease, which few reads need, are decoded on demand. The create
// revision lies between the object and the bytes, except in a tombstone, which has none.
class Record {
 public:
  struct Fields {
    std::string_view key{};
    std::string_view value{};
    Revision create = 0;
    RowId id{};
    std::int64_t version = 0;
    std::int64_t lease = 0;
  };
  static RecordPtr Make(const Fields& fields);
  static RecordPtr MakeTombstone(std::string_view key, RowId id);
  // Of an encoded KeyValue as encoded() gives it; null if `encoded` is not one.
  static RecordPtr Parse(std::string_view encoded, RowId id, bool tombstone);
  static RecordPtr MakeHead(const Record& whole);

  Record(const Record&) = delete;
  Record& operator=(const Record&) = delete;

  std::string_view key() const { return {bytes() + key_offset_, key_size_}; }
  std::string_view encoded() const {  // all of the KeyValue
    COPPICE_CHECK(has_value_, "whoever needs a value reads it from the engine first");
    return {bytes(), size_};
  }
  std::string_view encoded_without_value() const { return {bytes(), head_size_}; }  // keys_only
  std::string_view value() const { return encoded().substr(head_size_ + value_offset_); }
  bool has_value() const { return has_value_; }       // false: it is a head
  std::size_t encoded_size() const { return size_; }  // with the value, also of a head
  // Also of a head.
  std::size_t value_size() const { return size_ - head_size_ - value_offset_; }
  // What it takes in memory.
  std::size_t footprint() const { return header_size() + (has_value_ ? size_ : head_size_); }
  std::size_t head_footprint() const { return header_size() + head_size_; }  // without the value
  RowId id() const { return {mod_, sub_}; }
  Revision create_revision() const {
    Revision create = 0;
    if (!tombstone_) std::memcpy(&create, start() + sizeof(Record), sizeof(create));
    return create;
  }
  Revision mod_revision() const { return mod_; }
  std::int64_t version() const;
  std::int64_t lease() const { return has_lease_ ? DecodeLease() : 0; }
  bool tombstone() const { return tombstone_; }

  // Whether it was read or written lately: by this the writer chooses whose value leaves the
  // memory. Looked at before it is set, as many threads read the same record.
  void MarkUsed() const {
    if (!used_.load(std::memory_order_relaxed)) used_.store(true, std::memory_order_relaxed);
  }
  // Whether it was marked since the last call.
  bool TakeUsed() const {
    return used_.load(std::memory_order_relaxed) &&
           used_.exchange(false, std::memory_order_relaxed);
  }

  void Ref() const { refs_.fetch_add(1, std::memory_order_relaxed); }
  void Unref() const {
    if (refs_.fetch_sub(1, std::memory_order_acq_rel) == 1) Destroy();
  }

 private:
  struct HeadOnly {};

  Record(const Fields& fields, std::size_t head_size);
  Record(const Record& whole, HeadOnly /*tag*/);
  // With room for the bytes, which the caller writes.
  static Record* Allocate(const Fields& fields, std::size_t head_size);
  std::int64_t DecodeLease() const;
  std::string_view numbers() const;  // the encoded fields between key and value
  void Destroy() const;
  static std::size_t HeaderSize(bool tombstone) {
    return sizeof(Record) + (tombstone ? 0 : sizeof(Revision));
  }
  std::size_t header_size() const { return HeaderSize(tombstone_); }
  void SetCreateRevision(Revision create);
  const char* start() const { return reinterpret_cast<const char*>(this); }
  const char* bytes() const { return start() + header_size(); }
  char* bytes() { return reinterpret_cast<char*>(this) + header_size(); }

  mutable std::atomic<std::uint32_t> refs_{1};
  std::uint32_t size_;
  std::uint32_t head_size_;
  std::uint32_t key_size_;
  Revision mod_;
  std::uint32_t sub_;
  std::uint8_t key_offset_;    // the size of the key's tag and length
  std::uint8_t value_offset_;  // the same of the value
  bool has_value_ : 1;
  bool has_lease_ : 1;
  bool tombstone_ : 1;
  mutable std::atomic<bool> used_{true};
};

// Whether it made a key that was not there, or was deleted: its event then has no prev_kv.
inline bool Creates(const Record& record) {
  return !record.tombstone() && record.create_revision() == record.mod_revision();
}

// A counted reference to a Record, or null.
class RecordPtr {
 public:
  RecordPtr() = default;
  RecordPtr(std::nullptr_t) {}  // NOLINT: null converts, as with any smart pointer
  // Takes over a reference that the caller owns, or adds one.
  static RecordPtr Adopt(const Record* record) { return RecordPtr(record); }
  static RecordPtr Share(const Record* record) {
    if (record != nullptr) record->Ref();
    return RecordPtr(record);
  }
  RecordPtr(const RecordPtr& other) : record_(other.record_) {
    if (record_ != nullptr) record_->Ref();
  }
  RecordPtr(RecordPtr&& other) noexcept : record_(std::exchange(other.record_, nullptr)) {}
  RecordPtr& operator=(RecordPtr other) noexcept {
    std::swap(record_, other.record_);
    return *this;
  }
  ~RecordPtr() {
    if (record_ != nullptr) record_->Unref();
  }

  const Record* get() const { return record_; }
  const Record* operator->() const { return record_; }
  const Record& operator*() const { return *record_; }
  explicit operator bool() const { return record_ != nullptr; }
  bool operator==(std::nullptr_t) const { return record_ == nullptr; }
  // Gives the reference to the caller.
  [[nodiscard]] const Record* Release() { return std::exchange(record_, nullptr); }

 private:
  explicit RecordPtr(const Record* record) : record_(record) {}
  const Record* record_ = nullptr;
};

}  // namespace coppice::mvcc
