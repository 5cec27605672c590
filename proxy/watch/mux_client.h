#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/mvcc_types/watch_memory.h"
#include "proxy/watch/mux_messages.h"

namespace coppice::proxy {

// MuxClient is the WatchSource of a proxy loop that does not have the WatchMux. Its watchers are
// registered there through a MuxServer, and get the same buffers by reference (ADR 0048).
//
// The live watchers of one range form a group, whose events arrive once. Those that arrive in one
// turn are queued as one run for each member, and so share a response.
//
// Up to a window of events is queued for a full sink. Then its watchers fall behind at the mux.
// Cancellations and progress take the same queue, so they never overtake events.
//
// Pure. Thread: its loop's.
class MuxClient final : public mvcc::WatchSource {
 public:
  explicit MuxClient(std::int64_t window = kMuxWindow, const mvcc::WatchMemory* memory = nullptr)
      : window_(window), charge_(memory) {}

  // `revision` is the mux's.
  void OnReplies(std::vector<MuxReply> replies, Revision revision);
  // Delivers what is queued. Call it after any input.
  void Poll();
  std::vector<MuxRequest> TakeRequests() { return std::exchange(requests_, {}); }

  mvcc::Watcher* Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) override;
  bool TryOpen(mvcc::Watcher& watcher) override;
  void Close(mvcc::Watcher& watcher) override;
  void Drained(mvcc::WatchSink& sink) override;
  const mvcc::KeyRange& RangeOf(const mvcc::Watcher& watcher) const override;
  Revision Complete(const mvcc::Watcher& /*watcher*/) const override { return 0; }
  Revision CompleteAll(const mvcc::WatchSink& /*sink*/) const override { return 0; }
  void AskProgress(mvcc::Watcher& watcher) override;
  void AskProgress(mvcc::WatchSink& sink, Revision least) override;
  bool MoreFollows() const override { return more_follows_; }
  Revision revision() const override { return revision_; }

 private:
  using Run = std::vector<mvcc::EncodedEventsPtr>;
  struct Queued {
    MuxReply reply;
    std::shared_ptr<const Run> run{};  // of kGroupEvents, as are the next two
    std::size_t next = 0;              // in `run`
    std::int64_t bytes = 0;            // its part of Sink::run_bytes
  };
  struct Sink {
    mvcc::WatchSink* target = nullptr;
    std::uint64_t number = 0;
    std::size_t watchers = 0;
    std::deque<Queued> queue;
    std::int64_t consumed = 0;   // and not yet credited
    std::int64_t run_bytes = 0;  // queued
    std::int64_t debited = 0;    // of those, taken from its credit at the mux
    std::uint64_t epoch = 0;     // counts kOpen and kRewind
    Revision asked = 0;          // the `least` of an unanswered AskProgress
  };
  struct Watcher final : mvcc::Watcher {
    using mvcc::Watcher::Watcher;
    Sink* owner = nullptr;
    std::uint64_t number = 0;
    std::shared_ptr<const mvcc::WatchSpec> spec;
    std::optional<Revision> ready;
    std::uint64_t group = 0;  // 0: none
    Revision from = 0;        // it skips the group's events below this
    bool rewinding = false;   // it waits for kRewound
  };
  struct Group {
    std::vector<Watcher*> members;  // not empty
    Run run;                        // not yet queued for them
    std::int64_t run_bytes = 0;
  };

  Sink* Find(const mvcc::WatchSink& sink);
  void OnReply(MuxReply reply);
  void OnSinkReply(MuxReply reply);
  void OnGroupEvents(std::uint64_t number, mvcc::EncodedEventsPtr events);
  void QueueRuns();
  void QueueRun(Group& group);
  void Leave(Watcher& watcher);
  void Rewind(Watcher& watcher, Revision next);
  void Enqueue(Sink& sink, Queued queued);
  void Consume(Sink& sink, std::int64_t bytes);
  bool DeliverNext(Sink& sink);
  void DeliverRun(Sink& sink);

  const std::int64_t window_;
  mvcc::WatchMemory::Charge charge_;  // of sinks and watchers, here and at the MuxServer
  // Looked up only: no order shows. A sink is known while it has watchers.
  std::unordered_map<std::uint64_t, Watcher> watchers_;
  std::unordered_map<std::uint64_t, Sink> sinks_;
  std::unordered_map<const mvcc::WatchSink*, Sink*> by_target_;
  std::unordered_map<std::uint64_t, Group> groups_;
  std::vector<std::uint64_t> with_runs_;  // groups for QueueRuns
  std::int64_t received_ = 0;             // bytes of kGroupEvents, not yet credited
  std::vector<std::uint64_t> due_;        // sinks for Poll
  std::vector<MuxRequest> requests_;
  std::uint64_t last_number_ = 0;
  Revision revision_ = 0;
  bool more_follows_ = false;
};

}  // namespace coppice::proxy
