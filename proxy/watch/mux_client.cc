#include "proxy/watch/mux_client.h"

#include <algorithm>

#include "common/replica/watch/watcher_set.h"

namespace coppice::proxy {
namespace {

constexpr std::int64_t kRunsPerWindow = 4;
// A run takes its memory once, however many of a sink's watchers get it. Each repetition counts
// for this fraction, which bounds how long it delays the sink's other watchers.
constexpr std::int64_t kRepeatDivisor = 16;

constexpr std::size_t kRemoteSinkBytes = 700;
constexpr std::size_t kRemoteWatcherBytes = 290;  // without its keys

// Returns the same events with a reference count of their own. Otherwise all loops would write to
// one cache line for each watcher.
mvcc::EncodedEventsPtr WithLocalCount(mvcc::EncodedEventsPtr events) {
  const auto holder = std::make_shared<mvcc::EncodedEventsPtr>(std::move(events));
  return {holder, holder->get()};
}

}  // namespace

MuxClient::Sink* MuxClient::Find(const mvcc::WatchSink& sink) {
  const auto it = by_target_.find(&sink);
  return it == by_target_.end() ? nullptr : it->second;
}

mvcc::Watcher* MuxClient::Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  const std::uint64_t number = ++last_number_;
  Sink*& known = by_target_[&sink];
  if (known == nullptr) {
    known = &sinks_[number];
    known->target = &sink;
    known->number = number;
    charge_.Add(kRemoteSinkBytes);
  }
  ++known->watchers;
  charge_.Add(kRemoteWatcherBytes + mvcc::KeyBytesOf(spec.range));
  Watcher& watcher = watchers_.try_emplace(number, sink).first->second;
  watcher.owner = known;
  watcher.number = number;
  watcher.floor = spec.min_revision;
  watcher.spec = std::make_shared<const mvcc::WatchSpec>(spec);
  requests_.push_back({MuxRequest::Kind::kPrepare, known->number, number, 0, watcher.spec});
  return &watcher;
}

// The revision is chosen here, so that a stream's watchers open in order without a round trip each.
bool MuxClient::TryOpen(mvcc::Watcher& watcher) {
  const auto& own = static_cast<const Watcher&>(watcher);
  if (!own.ready.has_value()) return false;
  const Revision at = std::max({*own.ready, own.floor, own.spec->start == 0 ? own.sink->floor : 0});
  Sink& sink = *Find(*own.sink);
  ++sink.epoch;
  requests_.push_back({MuxRequest::Kind::kOpen, sink.number, own.number, at});
  own.sink->OnOpened(watcher, at);
  return true;
}

void MuxClient::Close(mvcc::Watcher& watcher) {
  Sink& sink = *Find(*watcher.sink);
  const MuxRequest close{MuxRequest::Kind::kClose, sink.number,
                         static_cast<Watcher&>(watcher).number};
  requests_.push_back(close);
  Leave(static_cast<Watcher&>(watcher));
  charge_.Remove(kRemoteWatcherBytes + mvcc::KeyBytesOf(RangeOf(watcher)));
  watchers_.erase(close.watcher);
  if (--sink.watchers != 0) return;
  charge_.Remove(kRemoteSinkBytes);
  by_target_.erase(sink.target);
  sinks_.erase(close.sink);
}

void MuxClient::Drained(mvcc::WatchSink& sink) {
  if (const Sink* const known = Find(sink)) due_.push_back(known->number);
}

const mvcc::KeyRange& MuxClient::RangeOf(const mvcc::Watcher& watcher) const {
  return static_cast<const Watcher&>(watcher).spec->range;
}

void MuxClient::AskProgress(mvcc::Watcher& watcher) {
  requests_.push_back({MuxRequest::Kind::kProgress, Find(*watcher.sink)->number,
                       static_cast<Watcher&>(watcher).number});
}

void MuxClient::AskProgress(mvcc::WatchSink& sink, Revision least) {
  Sink* const known = Find(sink);
  if (known == nullptr || (known->asked != 0 && known->asked <= least)) return;
  known->asked = least;
  requests_.push_back({MuxRequest::Kind::kProgress, known->number, 0, least});
}

void MuxClient::OnReplies(std::vector<MuxReply> replies, Revision revision) {
  revision_ = revision;
  for (MuxReply& reply : replies) {
    if (reply.kind == MuxReply::Kind::kGroupEvents) {
      OnGroupEvents(reply.group, std::move(reply.events));
    } else {
      QueueRuns();  // nothing overtakes them
      OnReply(std::move(reply));
    }
  }
}

void MuxClient::OnReply(MuxReply reply) {
  using Kind = MuxReply::Kind;
  const auto it =
      reply.kind == Kind::kSinkProgress ? watchers_.end() : watchers_.find(reply.watcher);
  Watcher* const watcher = it == watchers_.end() ? nullptr : &it->second;
  const bool ends = reply.kind == Kind::kCanceled || reply.kind == Kind::kUndeliverable;
  if (watcher != nullptr && reply.kind == Kind::kRewound) {
    watcher->rewinding = false;
  } else if (watcher == nullptr || (watcher->rewinding && !ends)) {
    OnSinkReply(std::move(reply));
  } else if (reply.kind == Kind::kReady) {
    watcher->ready = reply.revision;
    watcher->sink->OnReady(*watcher);
  } else if (reply.kind == Kind::kJoined) {
    watcher->group = reply.group;
    watcher->from = reply.revision;
    replica::AddToList(groups_[reply.group].members, *watcher);
  } else if (reply.kind == Kind::kLeft) {
    Leave(*watcher);
  } else {
    Enqueue(*watcher->owner, {std::move(reply)});
  }
}

// Handles a reply that no watcher takes. Dropped events still return their credit.
void MuxClient::OnSinkReply(MuxReply reply) {
  const auto it = sinks_.find(reply.sink);
  if (it == sinks_.end()) return;
  if (reply.events != nullptr)
    Consume(it->second, static_cast<std::int64_t>(CostOf(*reply.events)));
  if (reply.kind == MuxReply::Kind::kSinkProgress) Enqueue(it->second, {std::move(reply)});
}

void MuxClient::OnGroupEvents(std::uint64_t number, mvcc::EncodedEventsPtr events) {
  const auto bytes = static_cast<std::int64_t>(CostOf(*events));
  received_ += bytes;
  if (received_ >= window_) {
    requests_.push_back({MuxRequest::Kind::kLoopCredit, 0, 0, std::exchange(received_, 0)});
  }
  const auto it = groups_.find(number);
  if (it == groups_.end()) return;
  Group& group = it->second;
  if (group.run.empty()) with_runs_.push_back(number);
  group.run.push_back(WithLocalCount(std::move(events)));
  group.run_bytes += bytes;
  if (group.run_bytes >= window_ / kRunsPerWindow) QueueRuns();
}

void MuxClient::QueueRuns() {
  for (const std::uint64_t number : with_runs_) {
    if (const auto it = groups_.find(number); it != groups_.end()) QueueRun(it->second);
  }
  with_runs_.clear();
}

// May erase the group.
void MuxClient::QueueRun(Group& group) {
  const auto run = std::make_shared<const Run>(std::exchange(group.run, {}));
  const std::int64_t run_bytes = std::exchange(group.run_bytes, 0);
  std::vector<std::pair<Watcher*, Revision>> dropped;
  for (Watcher* watcher : group.members) {
    if (run->back()->revision < watcher->from) continue;
    std::size_t first = 0;
    while ((*run)[first]->revision < watcher->from) ++first;
    Sink& sink = *watcher->owner;
    if (sink.run_bytes >= window_) {
      dropped.emplace_back(watcher, (*run)[first]->revision);
      continue;
    }
    const bool repeated = !sink.queue.empty() && sink.queue.back().run == run;
    const std::int64_t bytes =
        std::max<std::int64_t>(repeated ? run_bytes / kRepeatDivisor : run_bytes, sizeof(Queued));
    sink.run_bytes += bytes;
    Enqueue(sink,
            {{MuxReply::Kind::kGroupEvents, sink.number, watcher->number}, run, first, bytes});
  }
  for (const auto& [watcher, next] : dropped) Rewind(*watcher, next);
}

void MuxClient::Leave(Watcher& watcher) {
  const auto it = groups_.find(std::exchange(watcher.group, 0));
  if (it == groups_.end()) return;
  replica::RemoveFromList(it->second.members, watcher);
  if (it->second.members.empty()) groups_.erase(it);
}

// The queued runs use up the sink's credit, so the watcher waits at the mux until they are sent.
void MuxClient::Rewind(Watcher& watcher, Revision next) {
  Sink& sink = *watcher.owner;
  if (sink.debited < sink.run_bytes) {
    requests_.push_back({MuxRequest::Kind::kCredit, sink.number, 0, sink.debited - sink.run_bytes});
    sink.debited = sink.run_bytes;
  }
  Leave(watcher);
  watcher.rewinding = true;
  ++sink.epoch;
  requests_.push_back({MuxRequest::Kind::kRewind, sink.number, watcher.number, next});
}

void MuxClient::Enqueue(Sink& sink, Queued queued) {
  if (sink.queue.empty()) due_.push_back(sink.number);
  sink.queue.push_back(std::move(queued));
}

void MuxClient::Consume(Sink& sink, std::int64_t bytes) {
  sink.consumed += bytes;
  if (2 * sink.consumed < window_) return;
  requests_.push_back({MuxRequest::Kind::kCredit, sink.number, 0, std::exchange(sink.consumed, 0)});
}

void MuxClient::Poll() {
  QueueRuns();
  for (const std::uint64_t number : std::exchange(due_, {})) {
    const auto it = sinks_.find(number);
    for (bool more = it != sinks_.end(); more;) more = DeliverNext(it->second);
  }
}

// Returns false if the sink takes nothing more, or is gone.
bool MuxClient::DeliverNext(Sink& sink) {
  if (sink.queue.empty() || !sink.target->writable) return false;
  if (sink.queue.front().run != nullptr) {
    DeliverRun(sink);
    return true;
  }
  const MuxReply reply = std::move(sink.queue.front().reply);
  sink.queue.pop_front();
  if (reply.kind == MuxReply::Kind::kSinkProgress) {
    sink.asked = 0;
    if (reply.watcher == sink.epoch) sink.target->OnProgress(nullptr, reply.revision);
    return true;
  }
  if (reply.events != nullptr) Consume(sink, static_cast<std::int64_t>(CostOf(*reply.events)));
  const auto it = watchers_.find(reply.watcher);
  if (it == watchers_.end()) return true;
  if (reply.kind == MuxReply::Kind::kEvents) {
    more_follows_ = !sink.queue.empty() && sink.queue.front().reply.watcher == reply.watcher;
    sink.target->OnEvents(it->second, reply.events);
  } else if (reply.kind == MuxReply::Kind::kProgress) {
    sink.target->OnProgress(&it->second, reply.revision);
  } else {
    const bool others = sink.watchers > 1;
    if (reply.kind == MuxReply::Kind::kCanceled) {
      sink.target->OnCanceled(it->second, reply.revision, *reply.reason);
    } else {
      sink.target->OnUndeliverable(it->second, reply.revision, *reply.reason);
    }
    Close(it->second);
    return others;
  }
  return true;
}

// Delivers the run at the front of the queue until the sink is full.
void MuxClient::DeliverRun(Sink& sink) {
  Queued& queued = sink.queue.front();
  const Run& run = *queued.run;
  if (const auto it = watchers_.find(queued.reply.watcher); it != watchers_.end()) {
    const bool continues = sink.queue.size() > 1 && sink.queue[1].reply.watcher == it->first;
    for (; queued.next < run.size(); ++queued.next) {
      if (!sink.target->writable) return;
      more_follows_ = continues || queued.next + 1 < run.size();
      sink.target->OnEvents(it->second, run[queued.next]);
    }
  }
  const std::int64_t repaid = std::min(queued.bytes, sink.debited);
  sink.run_bytes -= queued.bytes;
  sink.debited -= repaid;
  sink.queue.pop_front();
  Consume(sink, repaid);
}

}  // namespace coppice::proxy
