#include "common/mvcc/index/older.h"

#include <algorithm>
#include <memory>
#include <new>

#include "common/base/check.h"

namespace coppice::mvcc {

static_assert(sizeof(Older) % alignof(Superseded) == 0, "the elements follow the object");

Older* Older::New(std::uint32_t capacity) {
  return new (::operator new(sizeof(Older) + capacity * sizeof(Superseded))) Older(capacity);
}

void Older::Delete(Older* older) {
  older->~Older();
  ::operator delete(older);
}

void Older::Append(const Superseded& version) {
  const std::uint32_t size = size_.load(std::memory_order_relaxed);
  if (size > 0 && data()[size - 1].id() >= version.id()) return;
  COPPICE_CHECK(size < capacity_);
  new (data() + size) Superseded(version);
  size_.store(size + 1, std::memory_order_release);
}

void Older::AppendUnsorted(std::span<const Superseded> versions) {
  const std::uint32_t size = size_.load(std::memory_order_relaxed);
  COPPICE_CHECK(size + versions.size() <= capacity_);
  std::uninitialized_copy(versions.begin(), versions.end(), data() + size);
  size_.store(size + static_cast<std::uint32_t>(versions.size()), std::memory_order_relaxed);
}

void Older::Sort() {
  std::sort(data(), data() + items().size(),
            [](const Superseded& a, const Superseded& b) { return a.id() < b.id(); });
}

OlderRef OlderRef::Pack(const Record& record) {
  COPPICE_DCHECK(CanPack(record));
  const auto id = static_cast<std::uint64_t>(record.id().main) << kSubBits | record.id().sub;
  OlderRef ref;
  ref.word_ = (id << kSizeBits | record.encoded_size()) << 1 | 1;
  return ref;
}

Superseded OlderRef::Unpack() const {
  const std::uint64_t id = word_ >> (1 + kSizeBits);
  Superseded version{};
  version.main_ = static_cast<Revision>(id >> kSubBits);
  version.sub_ = id & ((1U << kSubBits) - 1);
  version.size_ = (word_ >> 1) & ((1U << kSizeBits) - 1);
  return version;
}

}  // namespace coppice::mvcc
