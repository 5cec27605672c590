#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"
#include "common/api/watch/watch_guard.h"
#include "common/api/watch/watch_request.h"
#include "common/api/watch/watch_writer.h"
#include "common/base/rng.h"
#include "common/mvcc_types/watch_memory.h"

namespace coppice::api {

struct WatchSessionOptions {
  std::size_t response_bytes_max = (3U << 19) + (512U << 10);  // beyond this `fragment` splits
  std::size_t unsent_bytes_max = 256U << 10;                   // then its watchers fall behind
  std::size_t watchers_max = 200'000;                          // then creates are refused
  std::size_t requests_max = 100'000;                          // that wait for an answer
  std::size_t admissions_max = 1000;                           // asked for, not opened
  std::size_t held_bytes_max = 256U << 20;   // of requests that wait, as estimated
  std::size_t notified_max = 2000;           // watchers looked at in one Poll, for progress_notify
  Micros progress_interval = 600 * kSecond;  // of progress_notify; up to a tenth is added
  Micros open_timeout = 7 * kSecond;         // for the source to open a stream's only watch
  Micros admit_again = 500 * kMillisecond;   // after an admission has failed for the moment
  Revision min_revision = 0;                 // coppice-min-revision
  std::uint64_t seed = 0;                    // of the jitter
  WatchRights* rights = nullptr;             // outlives the session; null: no checks
  std::size_t shared_bytes_min = 1U << 10;   // smaller events are copied
  std::size_t* watchers_sum = nullptr;       // includes this session's watchers; outlives it
  std::string_view key_namespace{};          // outlives the session
  StrippedEvents* stripped = nullptr;        // required with a namespace; outlives the session
  // Admits watchers, and outlives the session. Null: there is no limit.
  const mvcc::WatchMemory* memory = nullptr;
};

// One Watch stream of a client: requests in, response bytes out, as etcd's
// server/etcdserver/api/v3rpc/watch.go answers them (ids, order, reasons), over any WatchSource.
//
// It owns the request queue and the watchers; WatchWriter encodes, and WatchGuard checks rights.
// Pure. Thread: its loop. The source must outlive it.
//
// Each create is admitted first (an effect: the driver does the ReadIndex round, if the watch needs
// one); admissions run side by side, while answers go out in the order of the
// requests, as clients match `created` to their requests by order. To a client that does not read
// nothing is answered: its requests wait, up to a bound. The source gets
// to know the watcher at once, so that it is ready when the watch is admitted.
//
// No request, event or turn walks over all watchers; what concerns all of them is done some at a
// time. Progress requests are answered together, at the end of a turn.
//
// Clients resume a watch at header.revision + 1 of any response to it. So no header is above what
// its watch has been sent completely, however far the stream's other watches are: the response with
// events has the last one's revision, a fragment that others follow the one before,
// `canceled` the last that its watch was told, and a progress response for all (id -1) the least of
// all. Only `created` of an explicit start tells how far the process is, as in etcd: it is not
// below the process's HighWaterMarks, though the source may be.
//
// Clients act on a compaction revision and on the stream's status, and ignore other cancellations.
// So a watch that cannot get some revision is canceled as if that were compacted, and one that its
// source gives up for another reason ends the stream as Unavailable. A create that cannot be served
// for the moment waits, unless the stream has no open watch to lose by ending as Unavailable, or
// the client seems to have given it up.
//
// Invariants: between `created` and `canceled`, the headers sent to a watch never go back;
// created.header.revision is start - 1 if start_revision was 0, and then not below any header that
// the stream has sent.
class WatchSession final : public mvcc::WatchSink {
 public:
  struct Admission {
    std::uint64_t ticket = 0;
    mvcc::KeyRange range{};
    bool has_start = false;  // its events do not depend on the revision at which it opens
    bool repeated = false;   // it has been asked for before
  };

  WatchSession(const WatchSessionOptions& options, mvcc::WatchSource& source, WatchHeader& header,
               WatchOut& out, Time now);
  ~WatchSession() override { Close(SIZE_MAX); }
  WatchSession(const WatchSession&) = delete;
  WatchSession& operator=(const WatchSession&) = delete;

  // --- Inputs. After each, take the effects.
  void OnMessage(Time now, std::string_view message);
  // The answer to an Admission: the revision of the read round (0 if none was asked), or why not.
  void OnAdmitted(Time now, std::uint64_t ticket, const Status& status, Revision revision);
  // The answer will not be below `least`, a committed revision.
  void OnProgressRequest(Revision least);
  void OnDrained(Time now);  // unsent_bytes is low again
  // The bytes that a response in parts still lacks, for a stream that is ending.
  SharedBytes RestOfMessage() const { return writer_.RestOfMessage(); }
  void Poll(Time now);  // asked for by WantPoll, or NextDeadline passed
  // While paused, it finishes the revision that it has begun, and its watchers fall behind.
  // OnDrained resumes them after Unpause.
  void Pause();  // also from within WatchOut::Count
  void Unpause() { paused_ = false; }
  bool paused() const { return paused_; }
  // What held_bytes and watchers may come to, if that is less than the options say.
  void SetRoom(std::size_t bytes, std::size_t watchers) {
    held_max_ = std::min(bytes, options_.held_bytes_max);
    watchers_max_ = std::min(watchers, options_.watchers_max);
  }

  // --- Effects.
  std::vector<Admission> TakeAdmissions() { return std::exchange(admissions_, {}); }
  // Set once the stream must end.
  const std::optional<Status>& finish() const { return finish_; }
  Time NextDeadline() const;
  // So many requests wait that flow control should stop the client. The margin to the limits that
  // end the stream is for the requests that are already in transit.
  bool backlogged() const {
    return pending_.size() >= options_.requests_max / 2 ||
           (!pending_.empty() && held_bytes_ >= held_max_ / 4);
  }

  std::size_t watchers() const { return watchers_.size(); }
  // By requests that wait, as estimated. The source charges for the watchers.
  std::size_t held_bytes() const { return held_bytes_; }
  // The stream is over: closes up to `max` of its watchers, which get nothing more. False: there
  // are more. The destructor closes those that are left.
  bool Close(std::size_t max);

  // --- WatchSink
  void OnReady(mvcc::Watcher& /*watcher*/) override { out_.WantPoll(); }
  void OnOpened(mvcc::Watcher& watcher, Revision at) override;
  void OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) override;
  void OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                  std::string_view reason) override;
  void OnUndeliverable(mvcc::Watcher& watcher, Revision last, std::string_view reason) override;
  void OnProgress(mvcc::Watcher* watcher, Revision complete) override;

 private:
  static constexpr std::int64_t kNoWatchId = -1;
  // Watcher::flags
  static constexpr std::uint8_t kFragment = 1;
  static constexpr std::uint8_t kNotify = 2;
  static constexpr std::uint8_t kQuiet = 4;   // no events since the last round of notifications
  static constexpr std::uint8_t kFuture = 8;  // its start has not come: floor is start - 1

  // A create that is not answered, or a cancel that came behind one.
  struct Pending {
    WatchRequest request{};
    std::uint64_t ticket = 0;           // ascending in the queue
    std::string refused{};              // why, if not empty
    mvcc::Watcher* prepared = nullptr;  // once its admission was asked for
    std::size_t bytes = 0;              // that it holds
    Time arrived_at = 0;
    bool asked = false;  // for its admission
    bool admitted = false;
    bool postponed = false;  // it could not be served for the moment
  };

  void Enqueue(WatchRequest request, std::size_t bytes);
  std::string_view LimitRefusal(const WatchCreate& create) const;
  std::int64_t NextId(const WatchCreate& create);
  bool HasMemory(const WatchCreate& create) const;
  bool AskAdmissions();
  bool Postpone(Pending& pending);
  bool SeemsAbandoned(const Pending& pending) const;
  void Pump();
  bool Answer(Pending& pending);  // false: not yet
  bool Open(Pending& pending);
  void Refuse(std::string_view reason);

  void Cancel(std::int64_t id);
  void SendCanceled(mvcc::Watcher& watcher, Revision compact_revision, std::string_view reason);
  void EndUnavailable(std::string_view reason);
  void Forget(mvcc::Watcher& watcher);
  void UpdateSum();
  void TryStreamProgress();
  Revision ProgressNeeded() const;
  void SendProgress(mvcc::Watcher* watcher, Revision complete);
  void NotifySome();
  void ScheduleProgress();
  void Started(mvcc::Watcher& watcher);
  Revision NewestKnown() const;

  const WatchSessionOptions options_;
  mvcc::WatchSource& source_;
  WatchHeader& header_;
  WatchOut& out_;
  Rng rng_;
  Time now_;
  WatchersById watchers_;
  std::size_t summed_ = 0;  // its size, as in the options' sum
  std::deque<Pending> pending_;
  const Pending* opening_ = nullptr;  // what TryOpen is called for
  Time open_by_ = kNever;             // of the first pending create, once TryOpen has failed
  std::vector<Admission> admissions_;
  std::vector<Admission> postponed_;  // asked for again at admit_at_
  Time admit_at_ = kNever;
  Time unnamed_create_at_ = 0;  // when the last create without a watch ID arrived
  std::optional<Status> finish_;
  WatchWriter writer_;
  WatchGuard guard_{options_.rights, source_, watchers_, out_, finish_};
  std::uint64_t tickets_ = 0;
  std::uint64_t asked_ = 0;    // the last ticket whose admission was asked for, or needs none
  std::size_t admitting_ = 0;  // of those, in pending_
  std::int64_t next_id_ = 0;
  std::size_t held_max_ = options_.held_bytes_max;
  std::size_t held_bytes_ = 0;
  std::size_t watchers_max_ = options_.watchers_max;
  absl::btree_set<std::pair<Revision, std::int64_t>> future_;  // starts and ids of those not begun
  std::size_t notified_ = 0;                                   // watchers with progress_notify
  bool progress_asked_ = false;
  Revision progress_first_ = 0;  // what the oldest unanswered request needs
  Revision progress_last_ = 0;   // and the newest
  bool closed_ = false;
  bool paused_ = false;
  Time progress_at_ = kNever;
  std::int64_t notify_from_ = INT64_MIN;  // the id with which this round of notifications goes on
};

}  // namespace coppice::api
