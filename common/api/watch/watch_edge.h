#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/namespace/stripped_events.h"
#include "common/api/node.h"
#include "common/api/stream_handler.h"
#include "common/api/watch/watch_session.h"
#include "common/base/budget.h"
#include "common/base/consistency.h"
#include "common/base/ids.h"
#include "common/base/listener_default.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/loop.h"
#include "common/load/rate_limits.h"
#include "common/mvcc_types/key_range.h"
#include "common/mvcc_types/watch_source.h"
#include "common/rpc/server.h"

namespace coppice::api {

class Meter;

// What a tier does before a watch is created: the read round that its consistency asks for. At
// voters and learners the read gate; at proxies a Range, whose header.revision is the answer.
class WatchAdmitter {
 public:
  using Done = std::function<void(const Status& status, Revision revision)>;
  virtual ~WatchAdmitter() = default;
  // `done` runs once, on this loop, from within or later; holding it past the stream is harmless.
  // The watch opens at `revision` (0: wherever the source is) or later. An Unavailable or similar
  // status leads to another call, or ends a stream that has no open watch; others
  // (PermissionDenied, OutOfRange, FailedPrecondition) refuse this one watch with the message as
  // cancel_reason. The rules are then at least as new as that revision; the edge checks the caller
  // against them.
  virtual void Admit(const mvcc::KeyRange& range, const Consistency& consistency, Done done) = 0;
  // Whether this loop already meets `consistency`, so that a watch with a start revision needs no
  // call of Admit. If so, the source now knows the compaction in the process's marks.
  virtual bool AdmitsAtOnce(const Consistency& /*consistency*/) { return false; }
  // Whether the source may lag behind what clients have read. If so, a progress request first
  // learns the current revision by a serializable Admit, and the source is now hurrying.
  virtual bool HastenProgress() { return false; }
};

struct WatchEdgeOptions {
  std::uint64_t cluster_id = 0;
  std::uint64_t member_id = 0;
  std::vector<ListenerDefault> listener_defaults{};  // for DefaultAt
  Micros progress_interval = 600 * kSecond;          // --watch-progress-notify-interval
  std::size_t response_bytes_max = (3U << 19) + (512U << 10);
  Budget* memory = nullptr;  // of all that clients make the process hold; null: no limit in all
  // A client changed something: step the source before this turn ends. Not called from Poll.
  std::function<void()> wake_source{};
  std::function<void()> refresh_source{};           // called before each request and tick
  Authenticator* authenticator = nullptr;           // outlives the edge; null: no checks
  HighWaterMarks* marks = nullptr;                  // of the process; null: of this edge alone
  std::shared_ptr<load::RateLimits> rate_limits{};  // or null
  Meter* meter = nullptr;                           // outlives the edge; or null
  mvcc::EventMemory events{};
  const mvcc::WatchMemory* watch_memory = nullptr;  // outlives the edge; null: no limit
  // Returns the name of the history that the process follows, or nothing if it is unknown. The name
  // must cover all that the admitter and the source have reported. Null: streams get no name.
  std::function<std::string()> history{};
};

// etcdserverpb.Watch/Watch on one loop: joins each call to a WatchSession. Outlives the server;
// the source and the admitter outlive it. Thread: the loop's.
//
// The events of a watch with a start revision do not depend on when it opens. Unless its stream
// asks for a consistency, it is admitted as a serializable read, or with authentication as a
// bounded one, so that the rules are fresh (ADR 0036). With watch-start=local, so is any other
// watch. It then opens no earlier than what its connection has seen.
//
// A stream whose first response follows a linearizable admission names its history in the metadata
// coppice-history, in its headers and again in its trailers (ADR 0072). Other streams get no name:
// without a ReadIndex round, it could be that of a history which the voters have left.
//
// The driver, each turn in which the source stepped: edge.Poll(now), and then the source's effects
// once more (mux.Poll, hub.PollHistory), as watchers may have opened. A timer of its own covers
// progress_notify.
class WatchEdge final : public StreamHandler {
 public:
  WatchEdge(io::Loop& loop, mvcc::WatchSource& source, WatchAdmitter& admitter,
            WatchEdgeOptions options);
  ~WatchEdge() override;
  WatchEdge(const WatchEdge&) = delete;
  WatchEdge& operator=(const WatchEdge&) = delete;

  void OnStart(rpc::Call& call) override;
  void OnMessage(rpc::Call& call, std::string_view message) override;
  void OnDrained(rpc::Call& call) override;
  SharedBytes RestOfMessage(rpc::Call& call) override;
  // Ends the stream as Unavailable, so that its client goes on elsewhere.
  void OnShutdown(rpc::Call& call) override;
  void OnDone(rpc::Call& call) override;

  // Another cluster has taken the place of this one. From now on streams that are shut down end
  // with an error that clients hand to their users: resumed at the next revision of the old
  // cluster, a watch would miss what the new one has below it.
  void ClusterReplaced() { replaced_ = true; }
  // Ends all streams, and refuses new ones: the cluster has diverged from the attached etcd.
  void Diverged();
  void SetTerm(std::uint64_t term) { header_.SetTerm(term); }  // raft_term of headers
  void FollowTerm(const std::atomic<std::uint64_t>& term) { header_.FollowTerm(term); }
  // Answers what waited for the source; after each of its steps.
  void Poll(Time now);
  std::size_t streams() const { return streams_.size(); }
  std::size_t watchers() const { return watchers_; }

 private:
  class Stream;

  void Drive(Stream& stream);
  bool PassesLimits(Stream& stream);
  bool AdmitAtOnce(Stream& stream, const WatchSession::Admission& admission);
  void Admit(Stream& stream, WatchSession::Admission admission, const Consistency& consistency);
  void OnAdmitted(Stream& stream, const WatchSession::Admission& admission, ReadMode mode,
                  const Status& status, Revision revision);
  std::optional<Consistency> Relaxed(const Stream& stream,
                                     const WatchSession::Admission& admission);
  Micros RulesAgeMax(const Stream& stream);
  void RecheckSome();
  void Probe(Stream& stream);
  void EndStalled(Time now);
  void Schedule(Stream& stream);
  void CloseSome();
  void WakeSource();
  void Tick();
  void ArmTimer();
  Status Resolve(const rpc::Call& call, Consistency& out) const;

  io::Loop& loop_;
  mvcc::WatchSource& source_;
  WatchAdmitter& admitter_;
  const WatchEdgeOptions options_;
  load::LimitsView limits_{options_.rate_limits};
  WatchHeader header_;
  StrippedEvents stripped_{options_.events};
  std::uint64_t next_stream_ = 0;
  std::size_t watchers_ = 0;  // of all streams, including those in closing_
  struct ByNumber {
    bool operator()(const std::shared_ptr<Stream>& a, const std::shared_ptr<Stream>& b) const;
  };
  std::set<std::shared_ptr<Stream>, ByNumber> streams_;
  std::vector<std::weak_ptr<Stream>> to_poll_;
  std::map<std::pair<Time, std::uint64_t>, Stream*> deadlines_;  // of their sessions
  // Over, with many watchers left, which are closed some in each turn.
  std::deque<std::shared_ptr<Stream>> closing_;
  io::Loop::TimerId closing_timer_ = 0;  // 0: none
  io::Loop::TimerId timer_ = 0;
  bool armed_ = false;
  Time stalls_at_ = 0;     // of the next EndStalled
  bool replaced_ = false;  // the cluster
  bool diverged_ = false;
  // Idle streams are polled some at a time after the rules change.
  std::uint64_t rules_version_ = 0;
  std::vector<std::weak_ptr<Stream>> to_recheck_;
};

}  // namespace coppice::api
