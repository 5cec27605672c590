#pragma once

#include <condition_variable>
#include <cstddef>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"

namespace coppice::mvcc {

// RowRanges divides an engine's rows among the threads that read them, newest range first. Rows may
// be spread very unevenly over the revisions, so a thread shares its range when others are idle.
// Invariant: every possible row key, even a malformed one, is in exactly one range. Thread: any.
class RowRanges {
 public:
  struct Range {
    std::string begin;
    std::string end;  // as for KvEngine::Scan
  };

  RowRanges(Revision compacted, Revision newest);

  // Waits for a range, which the caller must Finish. Returns none once all are finished.
  std::optional<Range> Take();
  // The caller has read `range` into revision `reached`. If a thread is idle, gives it the upper
  // half of the rest, and shortens `range`.
  void Share(Range& range, Revision reached);
  void Finish();

 private:
  const Revision newest_;
  std::mutex mutex_;  // protects the rest
  std::condition_variable changed_;
  std::vector<Range> ranges_;  // the last one is next
  std::size_t reading_ = 0;
  std::size_t idle_ = 0;
};

}  // namespace coppice::mvcc
