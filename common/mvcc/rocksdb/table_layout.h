#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace coppice::mvcc {

// TableLayout plans compactions for one state of the rows' SST files (ADR 0014). It aims for this:
//
//   level 0   flushes, which mix new rows with erasures of old ones
//   level 1   the newest rows, and one file of erasures for each file below
//   below     all other rows
//
// It is pure, and accepts any layout that RocksDB can produce.
class TableLayout {
 public:
  struct Table {
    std::string name;
    int level = 0;
    std::string first;  // key
    std::string last;
    std::uint64_t bytes = 0;
    std::uint64_t rows = 0;
    std::uint64_t erasures = 0;
    std::uint64_t sequence = 0;  // of its newest entry
    bool large = false;          // has enough rows to leave level 1
    bool aligned = true;         // crosses no boundary of a lower file
    bool pinned = false;         // has erasures, which a snapshot may predate
    bool busy = false;           // a compaction is reading it
  };
  struct Compaction {
    std::vector<std::string> inputs;
    int output_level = 0;
    std::uint64_t bytes = 0;  // of the inputs
    bool busy = false;        // one of them is
  };

  // `tables` are ordered by level.
  explicit TableLayout(std::vector<Table> tables) : tables_(std::move(tables)) {}
  const std::vector<Table>& tables() const { return tables_; }

  // Returns the compactions that are due however many bytes are erased. Each outdates the others.
  std::vector<Compaction> Upkeep() const;
  // Whether any file has erasures in the key range of `table` that can apply to it.
  bool MayHaveGarbage(const Table& table) const;
  // Returns the compaction of level 0 into level 1, if level 0 has erasures.
  std::optional<Compaction> DrainLevel0() const;
  // Returns the compaction of a file with its erasures below level 0, if both still exist.
  std::optional<Compaction> Rewrite(const std::string& name) const;

 private:
  std::optional<Compaction> UpkeepOf(const Table& table) const;
  bool MustLeaveLevel1(const Table& table) const;
  Compaction Covering(std::string first, std::string last, int from_level, int to_level) const;

  std::vector<Table> tables_;
};

}  // namespace coppice::mvcc
