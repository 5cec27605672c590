#pragma once

#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <span>

#include "common/mvcc/record.h"

namespace coppice::mvcc {

// A version of a key that a later one replaced; its row is in the engine only.
class Superseded {
 public:
  Superseded() = default;
  explicit Superseded(const Record& record)
      : main_(record.id().main),
        sub_(record.id().sub),
        size_(record.encoded_size() & INT32_MAX),
        tombstone_(record.tombstone()) {}
  RowId id() const { return {main_, sub_}; }
  bool tombstone() const { return tombstone_; }
  std::size_t encoded_size() const { return size_; }

 private:
  friend class OlderRef;

  // Not a RowId, whose padding would make this half as large again.
  Revision main_;
  std::uint32_t sub_;
  std::uint32_t size_ : 31;
  bool tombstone_ : 1;
};
static_assert(sizeof(Superseded) == 16);

// The superseded versions of one key, oldest first. The writer appends in place: a reader of an
// older view that sees the new elements is not misled, because it asks for revisions below the
// record of its own view, and all that is appended later is not below it. A full block is replaced.
// Thread: Append by the writer; the rest by any reader whose view protects the block.
class Older {
 public:
  static Older* New(std::uint32_t capacity);
  static void Delete(Older* older);

  std::span<const Superseded> items() const {
    return {data(), size_.load(std::memory_order_acquire)};
  }
  bool full() const { return size_.load(std::memory_order_relaxed) == capacity_; }
  std::size_t footprint() const { return sizeof(Older) + capacity_ * sizeof(Superseded); }
  // Ignored unless it is newer than the last element: a batch that the engine refused may have
  // appended it before, and the same entries will be applied again.
  void Append(const Superseded& version);
  // For loading, before there are readers: append in any order, then sort once.
  void AppendUnsorted(std::span<const Superseded> versions);
  void Sort();

 private:
  explicit Older(std::uint32_t capacity) : capacity_(capacity) {}
  const Superseded* data() const { return reinterpret_cast<const Superseded*>(this + 1); }
  Superseded* data() { return reinterpret_cast<Superseded*>(this + 1); }

  std::atomic<std::uint32_t> size_{0};
  std::uint32_t capacity_;
};

// OlderRef holds a key's superseded versions in one word: none, a pointer to their list, or a
// single put packed into the word itself. With that, deleting a key without history allocates no
// list. It does not own the list.
class OlderRef {
 public:
  OlderRef() = default;
  OlderRef(Older* list) : word_(std::bit_cast<std::uint64_t>(list)) {}  // NOLINT: like a pointer

  static bool CanPack(const Record& record) {
    return !record.tombstone() && record.id().main >> kMainBits == 0 &&
           record.id().sub >> kSubBits == 0 && record.encoded_size() >> kSizeBits == 0;
  }
  static OlderRef Pack(const Record& record);  // requires CanPack

  bool operator==(std::nullptr_t) const { return word_ == 0; }
  Older* list() const { return packed() ? nullptr : std::bit_cast<Older*>(word_); }
  // Oldest first. The result may point to `scratch`.
  std::span<const Superseded> items(Superseded& scratch) const {
    if (word_ == 0) return {};
    if (!packed()) return list()->items();
    scratch = Unpack();
    return {&scratch, 1};
  }

 private:
  // From the highest bit down. The lowest bit marks a packed word.
  static constexpr int kMainBits = 36;
  static constexpr int kSubBits = 11;
  static constexpr int kSizeBits = 16;

  bool packed() const { return (word_ & 1) != 0; }
  Superseded Unpack() const;

  std::uint64_t word_ = 0;
};

}  // namespace coppice::mvcc
