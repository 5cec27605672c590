#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <unordered_map>
#include <vector>

#include "common/api/watch/watch_edge.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/links/request_server.h"
#include "common/mvcc/store.h"
#include "common/node/ports.h"
#include "common/node/requests/state_access.h"
#include "common/node/requests/tuning.h"
#include "common/process/host.h"
#include "common/replica/watch/watch_connection.h"
#include "common/replica/watch/watch_hub.h"

namespace coppice::node {

class EventFeed;

// WatchService sends changes of keys to the clients and proxies that watch them on one io loop of a
// voter or learner, from the hub, and from history if they are behind.
// Thread: its io loop's.
class WatchService final : public links::WatchServer,
                           private api::WatchAdmitter,
                           private io::TurnTask {
 public:
  struct Options {
    int index = 0;  // of the loop
    // Without what the service adds: the size of responses, the source, authenticator and marks.
    api::WatchEdgeOptions edge{};
    Tuning tuning;
    process::Host* host = nullptr;  // null: of a test whose watchers read no history below the ring
    links::RulesSender* rules = nullptr;  // null: of a test without proxies
    replica::OnCompacted on_compacted{};
    std::shared_ptr<EventFeed> feed{};  // ReplicaCore::event_feed
  };

  WatchService(io::Loop& loop, Options options, mvcc::Store& store, CorePort& core,
               StateAccess& state);
  ~WatchService() override;

  // etcdserverpb.Watch
  api::StreamHandler& edge() { return edge_; }
  void ClusterReplaced() { edge_.ClusterReplaced(); }
  // A view is out: the newest revision that a view has added (0: none), and the batches.
  void OnEvents(Revision revision, const std::vector<mvcc::EventBatchPtr>& events);
  void SetFacts(const FactsPtr& facts);
  // For what waits for events on this loop; Wake after each use.
  mvcc::WatchSource& source() { return hub_; }
  void Wake() { turns_.Now(); }
  const replica::WatchHub& hub() const { return hub_; }
  std::size_t client_watchers() const { return edge_.watchers(); }

  void OnWatchFrame(io::Connection& connection, const io::Frame& frame) override;
  void OnWatchWritable(io::Connection& connection) override;
  void OnWatchClosed(io::Connection& connection) override;
  bool HasWatches(const io::Connection& connection) const override {
    return peers_.contains(connection.id());
  }

 private:
  struct Peer;

  void OnTurn(Time now) override;
  void Admit(const mvcc::KeyRange& range, const Consistency& consistency, Done done) override;
  void OnRange(const mvcc::KeyRange& range, bool added);
  void TakeEvents();
  void FollowView();
  void Refresh();
  bool AwaitsRevision() const;
  void ReadHistory();
  void ReadBeside(const replica::NeedHistory& need);
  void CloseSome();
  Time NextTurn() const;

  io::Loop& loop_;
  const int index_;
  links::RulesSender* const rules_;
  mvcc::Store& store_;
  CorePort& core_;
  StateAccess& state_;
  const std::shared_ptr<EventFeed> feed_;  // may be null
  replica::WatchHub hub_;
  api::WatchEdge edge_;
  std::unordered_map<std::uint64_t, std::unique_ptr<Peer>> peers_;  // by connection
  std::deque<std::unique_ptr<Peer>> closing_;                       // whose connections are gone
  bool wants_events_ = false;
  Revision published_;  // the loop was told of all up to it; its view may be ahead of that
  Time ticked_at_ = 0;
  Revision oversized_ = 0;  // as last logged
  io::Turns turns_;
  // Reads history that is no longer in memory. Dies first: its work uses the rest.
  const std::unique_ptr<process::Host::Worker> reader_;
};

}  // namespace coppice::node
