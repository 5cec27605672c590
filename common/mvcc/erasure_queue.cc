#include "common/mvcc/erasure_queue.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace coppice::mvcc {

void ErasureQueue::Add(std::vector<RowId> rows) {
  if (rows.empty()) return;
  std::sort(rows.begin(), rows.end(), std::greater<>());
  rows.shrink_to_fit();
  const RowId lowest = rows.back();
  runs_.push_back({lowest, std::move(rows)});
  std::push_heap(runs_.begin(), runs_.end());
}

std::vector<RowId> ErasureQueue::Take(std::size_t count) {
  std::vector<RowId> taken;
  while (taken.size() < count && !runs_.empty()) {
    std::pop_heap(runs_.begin(), runs_.end());
    Run& run = runs_.back();
    const bool alone = runs_.size() == 1;
    do {
      taken.push_back(run.rows.back());
      run.rows.pop_back();
    } while (taken.size() < count && !run.rows.empty() &&
             (alone || run.rows.back() < runs_.front().lowest));
    if (run.rows.empty()) {
      runs_.pop_back();
    } else {
      run.lowest = run.rows.back();
      std::push_heap(runs_.begin(), runs_.end());
    }
  }
  return taken;
}

}  // namespace coppice::mvcc
