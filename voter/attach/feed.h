#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <vector>

#include "common/mvcc/types/ops.h"
#include "voter/attach/calls.h"

namespace coppice::attach {

// Feed is a watch on all of etcd's keys, with the revisions that wait for the log. It never applies
// back-pressure, because etcd blocks writes while it catches up a slow watcher: it ends the watch
// when its spool is full. A missing revision fails the connection. Pure.
class Feed {
 public:
  struct Spooled {
    Revision revision = 0;
    std::vector<mvcc::MirrorRow> rows{};
    std::size_t bytes = 0;
    Time arrived = 0;
  };
  struct Span {
    Revision first = 0;  // 0: from now on
    Revision last = INT64_MAX;
  };

  Feed(Context& context, Calls& calls, std::size_t bytes_max, Span span);

  // Every revision of the span up to this one has arrived. 0 until the watch is created.
  Revision received() const { return received_; }
  Time heard_at() const { return heard_at_; }
  bool open() const { return open_; }
  bool empty() const { return spool_.empty(); }
  Spooled& front() { return spool_.front(); }
  const Spooled& front() const { return spool_.front(); }
  Spooled Pop();

 private:
  void Take(const Reply& reply);
  bool Add(mvcc::MirrorRow row, bool first_of_response);

  Context& context_;
  Calls& calls_;
  const std::size_t bytes_max_;
  const Span span_;
  CallId call_ = 0;
  bool open_ = true;
  Revision received_ = 0;
  Revision began_after_ = 0;
  Time heard_at_;
  std::deque<Spooled> spool_;
  std::size_t bytes_ = 0;
};

}  // namespace coppice::attach
