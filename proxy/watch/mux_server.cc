#include "proxy/watch/mux_server.h"

#include <algorithm>
#include <utility>

namespace coppice::proxy {
namespace {

// Watcher::flags: what the watcher waits for at the mux.
constexpr std::uint8_t kAwaitsReady = 1;
constexpr std::uint8_t kAwaitsOpen = 2;
constexpr std::uint8_t kAwaitsClose = 3;

std::uint64_t NumberOf(const mvcc::Watcher& watcher) {
  return static_cast<std::uint64_t>(watcher.id);
}

}  // namespace

struct MuxServer::Sink final : RemoteSink {
  Sink(MuxServer& the_server, std::uint64_t the_number)
      : RemoteSink(the_server), server(the_server), number(the_number) {}

  MuxReply& Reply(MuxReply::Kind kind, std::uint64_t watcher, Revision revision) {
    return server.replies_.emplace_back(MuxReply{kind, number, watcher, revision});
  }
  void OnReady(mvcc::Watcher& watcher) override { server.ready_.push_back(NumberOf(watcher)); }
  void OnOpened(mvcc::Watcher& watcher, Revision /*at*/) override {
    watcher.flags = 0;
    --opening;
  }
  void OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) override {
    Reply(MuxReply::Kind::kEvents, NumberOf(watcher), 0).events = events;
    floor = std::max(floor, events->revision);
    credit -= static_cast<std::int64_t>(CostOf(*events));
    writable = credit > 0;
  }
  void OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                  std::string_view reason) override {
    Reply(MuxReply::Kind::kCanceled, NumberOf(watcher), compact_revision).reason =
        std::make_unique<const std::string>(reason);
    server.watchers_.erase(NumberOf(watcher));
  }
  void OnUndeliverable(mvcc::Watcher& watcher, Revision last, std::string_view reason) override {
    Reply(MuxReply::Kind::kUndeliverable, NumberOf(watcher), last).reason =
        std::make_unique<const std::string>(reason);
    server.watchers_.erase(NumberOf(watcher));
  }

  MuxServer& server;
  const std::uint64_t number;
  std::int64_t credit = server.window_;
  std::size_t watchers = 0;  // that the client has not closed
  std::uint64_t epoch = 0;   // counts kOpen and kRewind
  std::size_t opening = 0;   // watchers that are open at the client, but not yet at the mux
};

MuxServer::MuxServer(WatchMux& mux, std::int64_t window) : mux_(mux), window_(window) {}

MuxServer::~MuxServer() {
  for (const auto& [number, watcher] : watchers_) mux_.Close(*watcher);
}

void MuxServer::OnJoined(const MuxWatcher& watcher, std::uint64_t group) {
  replies_.push_back({MuxReply::Kind::kJoined, 0, NumberOf(watcher), watcher.next, group});
}

void MuxServer::OnLeft(const MuxWatcher& watcher) {
  if (watcher.flags == kAwaitsClose) return;
  replies_.push_back({MuxReply::Kind::kLeft, 0, NumberOf(watcher)});
}

bool MuxServer::OnGroupEvents(std::uint64_t group, const mvcc::EncodedEventsPtr& events) {
  if (loop_credit_ <= 0) return false;
  loop_credit_ -= static_cast<std::int64_t>(CostOf(*events));
  replies_.push_back({.kind = MuxReply::Kind::kGroupEvents, .group = group, .events = events});
  return true;
}

void MuxServer::OnRequests(std::span<const MuxRequest> requests) {
  for (const MuxRequest& request : requests) {
    std::unique_ptr<Sink>& sink = sinks_[request.sink];
    if (sink == nullptr) sink = std::make_unique<Sink>(*this, request.sink);
    Handle(*sink, request);
    if (sink->watchers != 0) continue;
    asking_.erase(request.sink);
    sinks_.erase(request.sink);
  }
}

void MuxServer::Handle(Sink& sink, const MuxRequest& request) {
  const auto it = watchers_.find(request.watcher);
  switch (request.kind) {
    case MuxRequest::Kind::kPrepare: {
      mvcc::Watcher* const watcher = mux_.PrepareRemote(*request.spec, sink);
      watcher->id = static_cast<std::int64_t>(request.watcher);
      watcher->flags = kAwaitsReady;
      watchers_.emplace(request.watcher, watcher);
      ++sink.watchers;
      return Advance(*watcher);
    }
    case MuxRequest::Kind::kOpen:  // the mux cancels no watcher before it is open
      ++sink.epoch;
      ++sink.opening;
      it->second->flags = kAwaitsOpen;
      WatchMux::StartAfter(*it->second, request.value);
      return Advance(*it->second);
    case MuxRequest::Kind::kClose:
      --sink.watchers;
      if (it == watchers_.end()) return;
      if (it->second->flags == kAwaitsOpen) --sink.opening;
      it->second->flags = kAwaitsClose;
      mux_.Close(*it->second);
      watchers_.erase(it);
      return;
    case MuxRequest::Kind::kCredit:
      sink.credit += request.value;
      if (!std::exchange(sink.writable, sink.credit > 0) && sink.writable) mux_.Drained(sink);
      return;
    case MuxRequest::Kind::kLoopCredit:
      loop_credit_ += request.value;
      return;
    case MuxRequest::Kind::kRewind:
      ++sink.epoch;
      if (it == watchers_.end()) return;
      mux_.Rewind(*it->second, request.value);
      sink.Reply(MuxReply::Kind::kRewound, request.watcher, 0);
      return;
    case MuxRequest::Kind::kProgress:
      if (request.watcher == 0) asking_[sink.number] = request.value;
      if (it == watchers_.end()) return;
      if (const Revision complete = mux_.Complete(*it->second); complete != 0) {
        sink.Reply(MuxReply::Kind::kProgress, request.watcher, complete);
      }
  }
}

void MuxServer::Advance(mvcc::Watcher& watcher) {
  if (watcher.flags == kAwaitsOpen) {
    mux_.TryOpen(watcher);
  } else if (const auto at = WatchMux::OpensAt(watcher); at && watcher.flags == kAwaitsReady) {
    watcher.flags = 0;
    static_cast<Sink*>(watcher.sink)->Reply(MuxReply::Kind::kReady, NumberOf(watcher), *at);
  }
}

std::vector<MuxReply> MuxServer::Poll() {
  for (const std::uint64_t number : std::exchange(ready_, {})) {
    if (const auto it = watchers_.find(number); it != watchers_.end()) Advance(*it->second);
  }
  std::erase_if(asking_, [this](const auto& asked) {
    Sink& sink = *sinks_.at(asked.first);
    const Revision complete = sink.opening == 0 ? mux_.CompleteAll(sink) : 0;
    if (complete < std::max(asked.second, sink.floor)) return false;
    sink.Reply(MuxReply::Kind::kSinkProgress, sink.epoch, complete);
    return true;
  });
  return std::exchange(replies_, {});
}

}  // namespace coppice::proxy
