#include "common/mvcc/load/key_table.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/hash/hash.h"
#include "common/base/check.h"
#include "common/base/flatten.h"
#include "common/base/prefetch.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kLookupGroup = 32;  // keys whose cache misses overlap

// Clients cannot choose keys that collide. For a std::string_view, Debian's Abseil would fall back
// on the unseeded std::hash.
std::uint32_t SeededHash(std::string_view key) {
  return static_cast<std::uint32_t>(absl::Hash<absl::string_view>()({key.data(), key.size()}));
}

// The smallest size class that holds `versions`, filled up. So no list is larger than it was before
// the restart, and lists still grow geometrically.
Older* NewListFor(std::size_t versions) {
  const std::uint64_t bytes = AllocatedSize(sizeof(Older) + versions * sizeof(Superseded));
  return Older::New(static_cast<std::uint32_t>((bytes - sizeof(Older)) / sizeof(Superseded)));
}

}  // namespace

KeyTable::~KeyTable() {
  for (const Slot& slot : slots_) FreeSlot(slot);
}

void KeyTable::Add(std::span<RecordPtr> records) {
  while ((slots_.size() + records.size()) * 5 > cells_.size() * 4) Grow();
  for (std::size_t i = 0; i < records.size(); i += kLookupGroup) {
    AddGroup(records.subspan(i, std::min(kLookupGroup, records.size() - i)));
  }
  Report();
}

COPPICE_FLATTEN void KeyTable::AddGroup(std::span<RecordPtr> records) {
  std::array<std::uint32_t, kLookupGroup> hashes{};
  for (std::size_t i = 0; i < records.size(); ++i) {
    hashes[i] = SeededHash(records[i]->key());
    __builtin_prefetch(&cells_[hashes[i] & (cells_.size() - 1)]);
  }
  std::array<const Slot*, kLookupGroup> known{};
  std::size_t count = 0;
  for (const std::uint32_t hash : std::span(hashes).first(records.size())) {
    const Cell& cell = cells_[Probe(hash, hash)];
    if (cell.slot == 0) continue;
    known[count] = &slots_[cell.slot - 1];
    __builtin_prefetch(known[count++]);
  }
  for (const Slot* slot : std::span(known).first(count)) {
    PrefetchLines(slot->record, 2 * kCacheLineBytes);
    __builtin_prefetch(slot->older.list());
  }
  for (std::size_t i = 0; i < records.size(); ++i) Insert(std::move(records[i]), hashes[i]);
}

void KeyTable::Grow() {
  COPPICE_CHECK(cells_.size() <= UINT32_MAX);
  const std::size_t size = std::max<std::size_t>(2 * cells_.size(), 16);
  for (const Cell& cell : std::exchange(cells_, std::vector<Cell>(size))) {
    if (cell.slot == 0) continue;
    std::size_t position = cell.hash & (size - 1);
    while (cells_[position].slot != 0) position = (position + 1) & (size - 1);
    cells_[position] = cell;
  }
}

std::size_t KeyTable::Probe(std::uint32_t hash, std::size_t position) const {
  for (;; ++position) {
    position &= cells_.size() - 1;
    if (cells_[position].slot == 0 || cells_[position].hash == hash) return position;
  }
}

void KeyTable::Insert(RecordPtr record, std::uint32_t hash) {
  std::size_t at = Probe(hash, hash);
  while (cells_[at].slot != 0 && slots_[cells_[at].slot - 1].record->key() != record->key()) {
    at = Probe(hash, at + 1);
  }
  if (cells_[at].slot == 0) {
    slots_.emplace_back();
    cells_[at] = {hash, static_cast<std::uint32_t>(slots_.size())};
  }
  const std::uint32_t position = cells_[at].slot - 1;
  Slot& slot = slots_[position];
  if (slot.record != nullptr && record->id() < slot.record->id()) {
    return AddSuperseded(slot, *record);
  }
  const RecordPtr before = RecordPtr::Adopt(std::exchange(slot.record, record.Release()));
  added_.Add(*slot.record, value_min_);
  const bool listed = before != nullptr && HeldValues::Counted(*before, value_min_) > 0;
  if (!listed && HeldValues::Counted(*slot.record, value_min_) > 0) {
    with_values_.push_back(position);
  }
  if (before == nullptr) return;
  removed_.Add(*before, value_min_);
  AddSuperseded(slot, *before);
}

void KeyTable::AddSuperseded(Slot& slot, const Record& record) {
  if (slot.older == nullptr && slot.record->tombstone() && OlderRef::CanPack(record)) {
    slot.older = OlderRef::Pack(record);
    return;
  }
  Older* const list = slot.older.list();
  if (list == nullptr || list->full()) {
    Superseded scratch{};
    const auto versions = slot.older.items(scratch);
    Older* const grown = NewListFor(versions.size() + 1);
    grown->AppendUnsorted(versions);
    added_.footprint.Add(*grown);
    slot.older = grown;
    if (list != nullptr) {
      removed_.footprint.Add(*list);
      Older::Delete(list);
    }
  }
  const Superseded version(record);
  slot.older.list()->AppendUnsorted({&version, 1});
}

void KeyTable::Evict(const ValueAmount& amount) {
  while (!with_values_.empty() &&
         (removed_.value_bytes < amount.bytes || removed_.footprint.values < amount.allocated)) {
    Slot& slot = slots_[with_values_.back()];
    with_values_.pop_back();
    if (HeldValues::Counted(*slot.record, value_min_) == 0) continue;
    const RecordPtr whole = RecordPtr::Adopt(slot.record);
    slot.record = Record::MakeHead(*whole).Release();
    removed_.Add(*whole, value_min_);
    added_.Add(*slot.record, value_min_);
  }
  if (removed_.keys > 0) Report();
}

void KeyTable::Report() {
  budget_.Update(std::exchange(added_, {}), std::exchange(removed_, {}));
}

SlotList KeyTable::TakeSlots() {
  cells_ = std::vector<Cell>();
  with_values_.clear();
  for (const Slot& slot : slots_) {
    if (Older* const list = slot.older.list()) list->Sort();
  }
  return std::exchange(slots_, {});
}

}  // namespace coppice::mvcc
