#include "proxy/watch/mux_client.h"

#include <algorithm>

namespace coppice::proxy {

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
  }
  ++known->watchers;
  Watcher& watcher = watchers_.try_emplace(number, sink).first->second;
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
  ++sink.opened;
  requests_.push_back({MuxRequest::Kind::kOpen, sink.number, own.number, at});
  own.sink->OnOpened(watcher, at);
  return true;
}

void MuxClient::Close(mvcc::Watcher& watcher) {
  Sink& sink = *Find(*watcher.sink);
  const MuxRequest close{MuxRequest::Kind::kClose, sink.number,
                         static_cast<Watcher&>(watcher).number};
  requests_.push_back(close);
  watchers_.erase(close.watcher);
  if (--sink.watchers != 0) return;
  by_target_.erase(sink.target);
  sinks_.erase(close.sink);
}

void MuxClient::Drained(mvcc::WatchSink& sink) {
  if (const Sink* const known = Find(sink)) due_.push_back(known->number);
}

void MuxClient::StillReading(mvcc::WatchSink& sink) {
  if (const Sink* const known = Find(sink)) {
    requests_.push_back({MuxRequest::Kind::kCredit, known->number});
  }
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
    if (reply.kind == MuxReply::Kind::kReady) {
      const auto it = watchers_.find(reply.watcher);
      if (it == watchers_.end()) continue;
      it->second.ready = reply.revision;
      it->second.sink->OnReady(it->second);
    } else if (const auto it = sinks_.find(reply.sink); it != sinks_.end()) {
      if (it->second.queue.empty()) due_.push_back(reply.sink);
      it->second.queue.push_back(std::move(reply));
    }
  }
}

void MuxClient::Poll() {
  for (const std::uint64_t number : std::exchange(due_, {})) {
    const auto it = sinks_.find(number);
    for (bool more = it != sinks_.end(); more;) more = DeliverNext(it->second);
  }
}

// Returns false if the sink takes nothing more, or is gone.
bool MuxClient::DeliverNext(Sink& sink) {
  if (sink.queue.empty() || !sink.target->writable) return false;
  const MuxReply reply = std::move(sink.queue.front());
  sink.queue.pop_front();
  if (reply.kind == MuxReply::Kind::kSinkProgress) {
    sink.asked = 0;
    if (reply.watcher == sink.opened) sink.target->OnProgress(nullptr, reply.revision);
    return true;
  }
  if (reply.events != nullptr) sink.consumed += static_cast<std::int64_t>(CostOf(*reply.events));
  if (2 * sink.consumed >= window_) {
    requests_.push_back(
        {MuxRequest::Kind::kCredit, sink.number, 0, std::exchange(sink.consumed, 0)});
  }
  const auto it = watchers_.find(reply.watcher);
  if (it == watchers_.end()) return true;
  if (reply.kind == MuxReply::Kind::kEvents) {
    more_follows_ = !sink.queue.empty();
    sink.target->OnEvents(it->second, reply.events);
  } else if (reply.kind == MuxReply::Kind::kProgress) {
    sink.target->OnProgress(&it->second, reply.revision);
  } else {
    const bool others = sink.watchers > 1;
    sink.target->OnCanceled(it->second, reply.revision, *reply.reason);
    Close(it->second);
    return others;
  }
  return true;
}

}  // namespace coppice::proxy
