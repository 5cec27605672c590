#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/watch/watch_edge.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/rpc/server.h"
#include "proxy/requests/proxy_node.h"
#include "proxy/watch/mux_client.h"
#include "proxy/watch/mux_server.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {

// The watches of one loop of a proxy: clients' streams over a mux, whose subscriptions run over the
// same connections as requests. What a watch's consistency asks for is asked by a read, which the
// watches of a turn share; one with a start revision usually needs none. The cluster's id is in
// every response header, so streams are refused as Unavailable until a first backend has told it.
//
// Only the first loop's mux is used. The other loops reach it by posting one batch per turn.
// Thread: its loop's. Outlives the server; the node outlives it.
class Watches final : public api::StreamHandler,
                      public WatchEvents,
                      private WatchBackends,
                      public api::WatchAdmitter,
                      private io::TurnTask {
 public:
  struct Options {
    std::uint64_t member_id = 0;
    std::vector<ListenerDefault> listener_defaults;
    std::size_t buffer_bytes = 0;              // for recent events of all subscriptions
    Budget* memory = nullptr;                  // for watch requests that wait; null: not counted
    Micros progress_interval = 600 * kSecond;  // of progress_notify
    std::shared_ptr<load::RateLimits> rate_limits{};
    api::Meter* meter = nullptr;
    mvcc::EventMemory events{};
    replica::OnCompacted on_compacted{};
    const mvcc::WatchMemory* watch_memory = nullptr;
    std::function<std::string()> history{};  // as in api::WatchEdgeOptions
    Watches* home = nullptr;                 // the first loop's; null: this is it
  };
  Watches(io::Loop& loop, ProxyNode& node, Options options);
  ~Watches() override;

  // Backends or their states changed.
  void OnChange();
  // On the first loop, for the whole process. `limits.reserved` replaces Options::buffer_bytes.
  void Resize(const mvcc::EventLimits& limits);
  void ClusterReplaced() {
    if (edge_ != nullptr) edge_->ClusterReplaced();
  }
  std::size_t subscriptions() const { return mux_.subscriptions(); }
  const Feeds& feeds() const { return mux_.feeds(); }
  std::size_t buffer_bytes() const { return mux_.ring_bytes(); }
  std::size_t watchers() const { return edge_ == nullptr ? 0 : edge_->watchers(); }

  // For what waits for events on this loop; Wake after each use.
  mvcc::WatchSource& source() {
    if (options_.home == nullptr) return mux_;
    return client_;
  }
  void Wake() { Step(); }

  // Clients.
  void OnStart(rpc::Call& call) override;
  void OnMessage(rpc::Call& call, std::string_view message) override;
  void OnHalfClose(rpc::Call& call) override;
  void OnDrained(rpc::Call& call) override;
  void OnShutdown(rpc::Call& call) override;
  SharedBytes RestOfMessage(rpc::Call& call) override;
  void OnDone(rpc::Call& call) override;

  // Backends.
  void OnWatchFrame(std::uint64_t connection, const io::Frame& frame) override;
  void OnConnectionLost(std::uint64_t connection) override;
  void OnConnectionStale(std::uint64_t connection) override;
  void OnConnectionFresh(std::uint64_t connection) override;
  void OnWatchHomesMoved() override;
  bool HasWatches(std::uint64_t connection) const override { return mux_.HasUpstreams(connection); }

 private:
  ConnectionId Choose(const mvcc::KeyRange& range, ConnectionId except, Opening opening) override;
  ConnectionId ChooseFresher(const mvcc::KeyRange& range, ConnectionId than) override;
  void Send(ConnectionId connection, const io::Frame& frame) override;
  void Admit(const mvcc::KeyRange& range, const Consistency& consistency, Done done) override;
  bool AdmitsAtOnce(const Consistency& consistency) override;
  bool HastenProgress() override;
  void SizeRings();
  void PostRequests();
  void PostReplies();
  void OnAdmission(const api::Served& served);
  void LearnFromMarks();
  void OnTurn(Time now) override;
  ConnectionId ConnectionOf(std::optional<BackendId> backend) const;
  void Step();

  io::Loop& loop_;
  ProxyNode& node_;
  const Options options_;
  std::size_t rings_bytes_max_ = options_.buffer_bytes;
  WatchMux mux_;
  std::vector<std::pair<Watches*, std::unique_ptr<MuxServer>>> others_;  // at the first loop
  MuxClient client_;                                                     // at the others
  MuxServer* server_ = nullptr;  // client_'s. Thread: the first loop's
  bool hasten_ = false;          // a client waits for progress
  std::uint64_t cluster_id_ = 0;
  bool admitted_ = false;            // a backend has answered an admission
  std::optional<Time> fresh_as_of_;  // this loop's rules have every change committed before then
  std::unique_ptr<api::WatchEdge> edge_;  // once the cluster's id is known
  io::Turns turns_;
};

}  // namespace coppice::proxy
