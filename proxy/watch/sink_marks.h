#pragma once

#include <algorithm>
#include <cstdint>
#include <unordered_map>

#include "absl/container/inlined_vector.h"
#include "common/base/ids.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::proxy {

// A Mark says through which revision something is complete: a connection by its last watermark, or
// a subscription by what it follows.
struct Mark {
  Revision complete = 0;
  const Mark* follows = nullptr;  // null: it stands still

  Revision revision() const {
    return follows == nullptr ? complete : std::max(complete, follows->revision());
  }
};

// SinkMarks tells how far all live watchers of a sink are complete without asking each of them. A
// watcher is complete through the mark that its subscription follows: that of a connection, or of a
// wider subscription. The watchers of one mark are counted together. Thread: the mux's loop.
class SinkMarks {
 public:
  // The watcher follows `mark`; null: one that stands still.
  void Add(const mvcc::WatchSink& sink, const Mark* mark);
  void Remove(const mvcc::WatchSink& sink, const Mark* mark);
  // 0: one of them stands still, or there is none.
  Revision Least(const mvcc::WatchSink& sink) const;

 private:
  struct Followers {
    const Mark* mark = nullptr;
    std::uint32_t watchers = 0;
  };
  using PerMark = absl::InlinedVector<Followers, 1>;

  std::unordered_map<const mvcc::WatchSink*, PerMark> sinks_;  // looked up only: no order shows
};

}  // namespace coppice::proxy
