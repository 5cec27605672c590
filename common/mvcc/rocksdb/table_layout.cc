#include "common/mvcc/rocksdb/table_layout.h"

#include <algorithm>

namespace coppice::mvcc {
namespace {

// Fewer erasures can wait in level 0 for RocksDB's own compaction.
constexpr std::uint64_t kLevel0ErasuresMin = 1024;

bool Overlap(const TableLayout::Table& a, const TableLayout::Table& b) {
  return a.first <= b.last && b.first <= a.last;
}

bool MayErase(const TableLayout::Table& upper, const TableLayout::Table& table) {
  return upper.erasures > 0 && upper.level <= table.level && Overlap(upper, table);
}

}  // namespace

std::vector<TableLayout::Compaction> TableLayout::Upkeep() const {
  std::vector<Compaction> due;
  for (const Table& table : tables_) {
    if (auto compaction = UpkeepOf(table)) due.push_back(*std::move(compaction));
  }
  return due;
}

std::optional<TableLayout::Compaction> TableLayout::UpkeepOf(const Table& table) const {
  const auto into = [&](int level) {
    return Covering(table.first, table.last, table.level, level);
  };
  if (table.level > 0 && !table.aligned && (table.level == 1 || table.erasures > 0)) {
    return into(table.level);
  }
  if (table.level == 1 && MustLeaveLevel1(table)) return into(2);
  if (table.erasures == 0 || table.pinned) return std::nullopt;

  // Erasures take space and slow down scans, even if their rows are small or already gone.
  std::uint64_t rows = 0;
  int lowest = table.level;
  for (const Table& lower : tables_) {
    if (!MayErase(table, lower)) continue;
    rows += lower.rows;
    lowest = lower.level;
  }
  if (2 * table.erasures < rows) return std::nullopt;
  if (table.level > 0) return into(lowest);
  return table.erasures >= kLevel0ErasuresMin ? DrainLevel0() : std::nullopt;
}

// Rows in level 1 are rewritten with every compaction of level 0.
bool TableLayout::MustLeaveLevel1(const Table& table) const {
  // RocksDB moves the others (see TableSampler), but not into an empty level.
  if (table.large) return table.erasures > 0 || tables_.back().level == 1;
  // A small file no longer grows once newer rows have passed it.
  return table.rows > 0 && std::any_of(tables_.begin(), tables_.end(), [&](const Table& lower) {
           return lower.level > 1 && lower.last > table.first;
         });
}

bool TableLayout::MayHaveGarbage(const Table& table) const {
  return table.rows > 0 && std::any_of(tables_.begin(), tables_.end(),
                                       [&](const Table& upper) { return MayErase(upper, table); });
}

std::optional<TableLayout::Compaction> TableLayout::DrainLevel0() const {
  if (tables_.empty()) return std::nullopt;
  std::string first = tables_.front().first;
  std::string last;
  std::uint64_t erasures = 0;
  for (const Table& table : tables_) {
    if (table.level > 0) break;
    first = std::min(first, table.first);
    last = std::max(last, table.last);
    erasures += table.erasures;
  }
  if (erasures == 0) return std::nullopt;
  return Covering(first, last, 0, 1);
}

std::optional<TableLayout::Compaction> TableLayout::Rewrite(const std::string& name) const {
  const auto table = std::find_if(tables_.begin(), tables_.end(),
                                  [&](const Table& other) { return other.name == name; });
  if (table == tables_.end()) return std::nullopt;
  for (const Table& upper : tables_) {
    if (upper.level == 0 || !MayErase(upper, *table)) continue;
    return Covering(table->first, table->last, upper.level, table->level);
  }
  return std::nullopt;
}

// Each input widens the range for the levels below it.
TableLayout::Compaction TableLayout::Covering(std::string first, std::string last, int from_level,
                                              int to_level) const {
  Compaction compaction;
  compaction.output_level = to_level;
  for (const Table& table : tables_) {
    if (table.level < from_level || table.level > to_level) continue;
    if (table.last < first || last < table.first) continue;
    first = std::min(first, table.first);
    last = std::max(last, table.last);
    compaction.inputs.push_back(table.name);
    compaction.bytes += table.bytes;
    compaction.busy |= table.busy;
  }
  return compaction;
}

}  // namespace coppice::mvcc
