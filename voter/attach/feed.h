#pragma once

#include <cstddef>
#include <deque>
#include <string>
#include <string_view>

#include "common/base/coding.h"
#include "common/mvcc_types/ops.h"
#include "voter/attach/calls.h"

namespace coppice::attach {

// Feed is a watch on all of etcd's keys, with the revisions that wait for the log. It never applies
// back-pressure, because etcd blocks writes while it catches up a slow watcher: it ends the watch
// when its spool is full. A missing revision fails the connection. Pure.
class Feed {
 public:
  struct Spooled {
    Revision revision = 0;
    std::deque<mvcc::MirrorRow> rows{};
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
  bool open() const { return watching_ || has_work(); }  // more may follow
  // Parses a slice of what has arrived. One response may have millions of events.
  void Step();
  bool has_work() const { return !inbox_.empty(); }
  bool empty() const { return spool_.empty(); }
  Spooled& front() { return spool_.front(); }
  const Spooled& front() const { return spool_.front(); }
  Spooled Pop();

 private:
  void Take(Reply& reply);
  void TakeField(std::string_view response, const WireField& field);
  void AddEvent(std::string_view event);
  void EndRevision();
  void EndWatch();

  Context& context_;
  Calls& calls_;
  const std::size_t bytes_max_;
  const Span span_;
  CallId call_ = 0;
  bool watching_ = true;
  Revision received_ = 0;
  Revision began_after_ = 0;
  Time heard_at_;
  std::deque<std::string> inbox_;  // responses
  std::size_t parsed_ = 0;         // bytes of the first one
  Spooled building_;
  std::deque<Spooled> spool_;
  std::size_t bytes_ = 0;  // of all three
};

}  // namespace coppice::attach
