#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

namespace coppice::mvcc {

// A table of this size is never merged again only because it is small. A full write buffer that
// compresses to half is well above it.
constexpr std::uint64_t kFullTableBytes = 24U << 20;

// What ChooseMerge has to know of a table file.
struct TableFile {
  std::uint64_t bytes = 0;
  bool busy = false;  // a compaction is reading it
};

// A range of tables that follow each other, [begin, end).
struct TableRun {
  std::size_t begin = 0;
  std::size_t end = 0;
  bool empty() const { return begin == end; }
};

// ChooseMerge finds neighbours among the tables of one level, which are in the order of their keys,
// that are worth to be merged into one; an empty run if there are none.
//
// A merge is worth it if what comes out is full, or eight times as large as the largest table that
// went in. So a row is rewritten about log8(kFullTableBytes / size of a flush) times in its life:
// three times if a flush writes 64 KiB. Small tables that lie between two full ones have together
// less than kFullTableBytes when nothing is left to merge, so that their number follows from the
// size of the data, however many flushes wrote it.
//
// Tables of up to 1 MiB in all are also merged once a table of twice their size follows them. No
// later flush extends such a run, so each pause in the writes would otherwise leave several files.
TableRun ChooseMerge(std::span<const TableFile> tables);

}  // namespace coppice::mvcc
