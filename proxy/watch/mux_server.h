#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <unordered_map>
#include <vector>

#include "proxy/watch/mux_messages.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {

// MuxServer represents the sinks and watchers of one MuxClient at the WatchMux, which outlives it.
// Pure. Thread: the mux's loop.
class MuxServer final : private RemoteLoop {
 public:
  explicit MuxServer(WatchMux& mux, std::int64_t window = kMuxWindow);
  ~MuxServer() override;
  MuxServer(const MuxServer&) = delete;
  MuxServer& operator=(const MuxServer&) = delete;

  void OnRequests(std::span<const MuxRequest> requests);
  // Call it after the mux's Poll. It may give the mux more to do.
  std::vector<MuxReply> Poll();

 private:
  struct Sink;

  std::uint64_t NewGroup() override { return ++last_group_; }
  void OnJoined(const MuxWatcher& watcher, std::uint64_t group) override;
  void OnLeft(const MuxWatcher& watcher) override;
  bool OnGroupEvents(std::uint64_t group, const mvcc::EncodedEventsPtr& events) override;
  void Handle(Sink& sink, const MuxRequest& request);
  void Advance(mvcc::Watcher& watcher);

  WatchMux& mux_;
  const std::int64_t window_;
  std::int64_t loop_credit_ = kLoopWindows * window_;
  std::uint64_t last_group_ = 0;
  std::unordered_map<std::uint64_t, std::unique_ptr<Sink>> sinks_;
  std::unordered_map<std::uint64_t, mvcc::Watcher*> watchers_;  // Watcher::id is the number
  std::vector<std::uint64_t> ready_;                            // watchers to advance
  std::map<std::uint64_t, Revision> asking_;                    // sinks that wait for progress
  std::vector<MuxReply> replies_;
};

}  // namespace coppice::proxy
