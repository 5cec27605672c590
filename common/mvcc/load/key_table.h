#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <span>
#include <vector>

#include "common/mvcc/load/load_budget.h"
#include "common/mvcc/load/tree_builder.h"

namespace coppice::mvcc {

// KeyTable collects the versions of keys, in any order, into one slot per key. It frees a
// superseded record at once, and its hash table and slots are no larger than the leaves that
// replace them. Nothing observable depends on the hash, whose seed differs between processes.
// Thread: one at a time.
class KeyTable {
 public:
  // Reports every change in size to `budget`.
  KeyTable(LoadBudget& budget, std::size_t value_min) : budget_(budget), value_min_(value_min) {}
  ~KeyTable();
  KeyTable(const KeyTable&) = delete;
  KeyTable& operator=(const KeyTable&) = delete;

  // Takes the records.
  void Add(std::span<RecordPtr> records);
  // Evicts that much if it can. The values that were added last go first.
  void Evict(const ValueAmount& amount);
  // Hands over all slots, each with its superseded versions in order.
  SlotList TakeSlots();

 private:
  struct Cell {
    std::uint32_t hash = 0;
    std::uint32_t slot = 0;  // counted from 1; 0: the cell is empty
  };

  void AddGroup(std::span<RecordPtr> records);
  void Grow();
  // The first cell from `position` on that is empty or has this hash.
  std::size_t Probe(std::uint32_t hash, std::size_t position) const;
  void Insert(RecordPtr record, std::uint32_t hash);
  void AddSuperseded(Slot& slot, const Record& record);
  void Report();

  LoadBudget& budget_;
  const std::size_t value_min_;
  std::vector<Cell> cells_;  // linear probing; the size is a power of two
  SlotList slots_;
  std::deque<std::uint32_t> with_values_;  // positions in slots_ that may have an evictable value
  KeyTally added_;                         // since the last Report
  KeyTally removed_;
};

}  // namespace coppice::mvcc
