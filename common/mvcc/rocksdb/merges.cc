#include "common/mvcc/rocksdb/merges.h"

#include <algorithm>

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kGrowth = 8;
constexpr std::uint64_t kStrandedBytesMax = 1U << 20;

bool MayMerge(const TableFile& table) {
  return !table.busy && table.bytes < kFullTableBytes;
}

// The shortest run up to `end` that is worth a merge, and with it the tables before it that are no
// larger than those it has: they would be next.
TableRun RunUpTo(std::span<const TableFile> tables, std::size_t end) {
  std::uint64_t sum = 0;
  std::uint64_t largest = 0;
  bool worth = false;
  std::size_t begin = end;
  while (begin > 0 && MayMerge(tables[begin - 1])) {
    const std::uint64_t bytes = tables[begin - 1].bytes;
    if (worth && (bytes > largest || sum >= kFullTableBytes)) break;
    sum += bytes;
    largest = std::max(largest, bytes);
    --begin;
    worth = end - begin > 1 && sum >= std::min(kGrowth * largest, kFullTableBytes);
  }
  return worth ? TableRun{begin, end} : TableRun{};
}

// The longest run that ends before table `next`, and is at most half as large as that table.
TableRun StrandedBefore(std::span<const TableFile> tables, std::size_t next) {
  std::uint64_t left = std::min(tables[next].bytes / 2, kStrandedBytesMax);
  std::size_t begin = next;
  while (begin > 0 && MayMerge(tables[begin - 1]) && tables[begin - 1].bytes <= left) {
    left -= tables[--begin].bytes;
  }
  return next - begin > 1 ? TableRun{begin, next} : TableRun{};
}

}  // namespace

TableRun ChooseMerge(std::span<const TableFile> tables) {
  // The newest tables are the smallest: from the end on, a merge takes like with like.
  for (std::size_t end = tables.size(); end > 1; --end) {
    if (const TableRun run = RunUpTo(tables, end); !run.empty()) return run;
    if (const TableRun run = StrandedBefore(tables, end - 1); !run.empty()) return run;
  }
  return {};
}

}  // namespace coppice::mvcc
