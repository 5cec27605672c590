#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "common/api/watch/watch_header.h"
#include "common/api/watch/watch_request.h"
#include "common/base/ids.h"
#include "common/base/rng.h"
#include "common/base/shared_bytes.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc/types/ops.h"
#include "common/mvcc/types/watch_source.h"

namespace coppice::api {

// Where a session's responses go.
class WatchOut {
 public:
  virtual ~WatchOut() = default;
  virtual void Write(std::span<const std::string_view> pieces) = 0;  // one message, copied
  // One message of `total` bytes, which follow by AppendPart before anything else is written.
  virtual void BeginParts(std::size_t total) = 0;
  virtual void AppendPart(std::string_view part) = 0;
  virtual void AppendShared(const SharedBytes& part) { AppendPart(part.view()); }
  // The client asks for progress. True: the driver finds out the current revision, and then calls
  // WatchSession::OnProgressRequest.
  virtual bool ProbeRevision() { return false; }
  virtual std::size_t unsent_bytes() const = 0;
  virtual void WantPoll() = 0;  // call Poll before the turn ends
  // For accounting: these events are about to be written for a watch of `range`.
  virtual void Count(const mvcc::KeyRange& /*range*/, const mvcc::EncodedEvents& /*events*/) {}
};

// WatchRights says what the client of a stream may watch. Its rules must be at least as new as any
// event that the source has.
class WatchRights {
 public:
  virtual ~WatchRights() = default;
  virtual std::uint64_t version() const = 0;  // auth::PolicyVersion
  // Returns kNone, kUserEmpty, kInvalidToken or kPermissionDenied.
  virtual mvcc::Error Check(const mvcc::KeyRange& range) = 0;
  // Records that a watch is refused or canceled, and returns etcd's error.
  virtual Status Refuse(mvcc::Error error) = 0;
};

struct WatchSessionOptions {
  std::size_t response_bytes_max = (3U << 19) + (512U << 10);  // beyond this `fragment` splits
  std::size_t unsent_bytes_max = 256U << 10;                   // then its watchers fall behind
  std::size_t watchers_max = 200'000;                          // then creates are refused
  std::size_t requests_max = 100'000;                          // that wait for an answer
  std::size_t admissions_max = 1000;                           // asked for, not opened
  std::size_t held_bytes_max = 256U << 20;   // of requests that wait and watchers, as estimated
  std::size_t notified_max = 2000;           // watchers looked at in one Poll, for progress_notify
  Micros progress_interval = 600 * kSecond;  // of progress_notify; up to a tenth is added
  Micros open_timeout = 7 * kSecond;         // for the source to open an admitted watch
  Revision min_revision = 0;                 // coppice-min-revision
  std::uint64_t seed = 0;                    // of the jitter
  WatchRights* rights = nullptr;             // outlives the session; null: no checks
  std::size_t shared_bytes_min = 1U << 10;   // smaller events are copied
};

// One Watch stream of a client: requests in, response bytes out, as etcd's
// server/etcdserver/api/v3rpc/watch.go answers them (ids, order, reasons), over any WatchSource.
//
// Pure. Thread: its loop. The source must outlive it.
//
// Each create is admitted first (an effect: the driver does the ReadIndex round, if the watch needs
// one); admissions run side by side, while answers go out in the order of the
// requests, as clients match `created` to their requests by order. To a client that does not read
// nothing is answered: its requests wait, up to a bound. The source gets
// to know the watcher at once, so that it is ready when the watch is admitted.
//
// No request, event or turn walks over all watchers; what concerns all of them is done some at a
// time. Progress requests are answered together, at the end of a turn. Revisions that a watch is
// given in one turn share a response, up to `unsent_bytes_max`. A revision with many events is sent
// as the client takes it, and everything else on the stream waits until it is out.
//
// Clients resume a watch at header.revision + 1 of any response to it. So no header is above what
// its watch has been sent completely, however far the stream's other watches are: the response with
// events has the last one's revision, a fragment that others follow the one before,
// `canceled` the last that its watch was told, and a progress response for all (id -1) the least of
// all. Only `created` of an explicit start tells how far the process is, as in etcd: it is not
// below the process's HighWaterMarks, though the source may be.
//
// A watcher is checked against its own range when it opens. After the rules change, each delivery
// is checked until a sweep has been over all watchers. One that has lost its right is canceled, and
// a stream whose login is no longer valid ends as Unavailable, so that its client logs in and
// resumes.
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
  };

  WatchSession(const WatchSessionOptions& options, mvcc::WatchSource& source, WatchHeader& header,
               WatchOut& out, Time now);
  ~WatchSession() override;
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
  SharedBytes RestOfMessage() const;
  void Poll(Time now);  // asked for by WantPoll, or NextDeadline passed
  // While paused, it finishes the revision that it has begun, and its watchers fall behind.
  // OnDrained keeps them from being canceled as stalled, and resumes them after Unpause.
  void Pause(Time now);  // also from within WatchOut::Count
  void Unpause() { paused_ = false; }
  bool paused() const { return paused_; }
  // What held_bytes may come to, if that is less than the options say.
  void SetRoom(std::size_t bytes) { held_max_ = std::min(bytes, options_.held_bytes_max); }

  // --- Effects.
  std::vector<Admission> TakeAdmissions();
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
  // By requests that wait and watchers, as estimated.
  std::size_t held_bytes() const { return held_bytes_; }
  // The stream is over: closes up to `max` of its watchers, which get nothing more. False: there
  // are more. The destructor closes those that are left.
  bool Close(std::size_t max);

  // --- WatchSink
  void OnReady(mvcc::Watcher& watcher) override;
  void OnOpened(mvcc::Watcher& watcher, Revision at) override;
  void OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) override;
  void OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                  std::string_view reason) override;
  void OnProgress(mvcc::Watcher* watcher, Revision complete) override;

 private:
  static constexpr std::int64_t kNoWatchId = -1;
  // Watcher::flags
  static constexpr std::uint8_t kFragment = 1;
  static constexpr std::uint8_t kNotify = 2;
  static constexpr std::uint8_t kQuiet = 4;   // no events since the last round of notifications
  static constexpr std::uint8_t kFuture = 8;  // its start has not come: floor is start - 1
  static constexpr std::size_t kWatcherBytes = 256;  // that one takes, with what others keep of it

  // A create that is not answered, or a cancel that came behind one.
  struct Pending {
    WatchRequest request{};
    std::uint64_t ticket = 0;           // ascending in the queue
    std::string refused{};              // why, if not empty
    mvcc::Watcher* prepared = nullptr;  // once its admission was asked for
    std::size_t bytes = 0;              // that it holds
    bool asked = false;                 // for its admission
    bool admitted = false;
  };
  // Events of one watch that came in one turn: whole revisions, which share a response.
  struct Gathered {
    std::int64_t watch_id = 0;
    std::size_t bytes = 0;
    std::vector<mvcc::EncodedEventsPtr> revisions{};
  };
  // The events of a revision that are sent in more than one go.
  struct Large {
    std::int64_t watch_id = 0;
    bool fragments = false;  // else parts of one message
    mvcc::EncodedEventsPtr events{};
    std::size_t next = 0;  // what to send next: an event, or a byte of a part
  };
  struct Response {
    std::int64_t watch_id = 0;
    bool created = false;
    bool canceled = false;
    Revision compact_revision = 0;
    std::string_view cancel_reason{};
  };

  // watch_session_create.cc
  void Enqueue(WatchRequest request, std::size_t bytes);
  std::string_view Refusal(const WatchCreate& create) const;
  std::string_view LimitRefusal(const WatchCreate& create) const;
  std::int64_t NextId(const WatchCreate& create);
  void AskAdmissions();
  void Pump();
  bool Answer(Pending& pending);  // false: not yet
  bool Open(Pending& pending);
  void Refuse(std::string_view reason);

  void Cancel(std::int64_t id);
  // `revision`: of its header.
  void Send(Revision revision, const Response& response);
  void SendGathered();
  void SendEvents(std::int64_t watch_id, std::span<const mvcc::EncodedEventsPtr> revisions,
                  std::size_t bytes);
  void BeginLarge(const mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events);
  bool ContinueLarge();
  void SendFragment(Large& large);
  void EndLarge();
  void Forget(mvcc::Watcher& watcher);
  void TryStreamProgress();
  Revision ProgressNeeded() const;
  void SendProgress(mvcc::Watcher* watcher, Revision complete);
  void NotifySome();
  void ScheduleProgress();
  void CheckUnsent();
  void Block();
  void Started(mvcc::Watcher& watcher);
  std::string_view HeaderOf(Revision revision);
  Revision NewestKnown() const;

  // watch_session_rights.cc
  std::string RightsRefusal(const mvcc::KeyRange& range);  // empty if it may be watched
  bool MayDeliver(mvcc::Watcher& watcher);
  void NoteNewRules();
  void Recheck(mvcc::Watcher& watcher);
  bool SweepRights();  // false: the stream must end

  const WatchSessionOptions options_;
  mvcc::WatchSource& source_;
  WatchHeader& header_;
  WatchOut& out_;
  Rng rng_;
  Time now_;
  absl::btree_map<std::int64_t, mvcc::Watcher*> watchers_;
  std::deque<Pending> pending_;
  const Pending* opening_ = nullptr;  // what TryOpen is called for
  Time open_by_ = kNever;             // of the first pending create, once TryOpen has failed
  std::vector<Admission> admissions_;
  std::optional<Status> finish_;
  std::uint64_t tickets_ = 0;
  std::uint64_t asked_ = 0;    // the last ticket whose admission was asked for, or needs none
  std::size_t admitting_ = 0;  // of those, in pending_
  std::int64_t next_id_ = 0;
  std::size_t held_max_ = options_.held_bytes_max;
  std::size_t held_bytes_ = 0;
  absl::btree_map<std::int64_t, std::size_t> long_ranges_;     // their bytes, by id
  absl::btree_set<std::pair<Revision, std::int64_t>> future_;  // starts and ids of those not begun
  std::size_t notified_ = 0;                                   // watchers with progress_notify
  Gathered gathered_;
  std::optional<Large> large_;
  std::vector<std::string> after_large_;  // responses that wait for its end
  bool progress_asked_ = false;
  Revision progress_first_ = 0;  // what the oldest unanswered request needs
  Revision progress_last_ = 0;   // and the newest
  bool closed_ = false;
  bool paused_ = false;
  Time progress_at_ = kNever;
  std::int64_t notify_from_ = INT64_MIN;    // the id with which this round of notifications goes on
  std::uint64_t rules_version_ = 0;         // as last seen
  std::optional<std::int64_t> sweep_from_;  // the id with which the sweep goes on, if there is one
  bool sweep_again_ = false;                // the rules changed during the sweep
  absl::btree_set<std::int64_t> revoked_;   // get nothing more, and are canceled by the next Poll
};

}  // namespace coppice::api
