#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "common/api/edge_metrics.h"
#include "common/api/frontend.h"
#include "common/base/metrics.h"
#include "common/io/loop.h"
#include "common/io/thread_cpu.h"
#include "common/io/ticker.h"
#include "common/io/transport/transport.h"
#include "common/links/lineage_transport.h"
#include "common/links/registry_sender.h"
#include "common/links/request_server.h"
#include "common/links/rules_sender.h"
#include "common/mvcc/store.h"
#include "common/node/io_node.h"
#include "common/node/ports.h"
#include "common/node/requests/leader_forwarder.h"
#include "common/node/requests/read_grant.h"
#include "common/node/requests/tuning.h"
#include "common/node/services/watch_service.h"
#include "common/process/host.h"
#include "common/process/quota_time.h"
#include "common/ui/event_log.h"

namespace coppice::node {

class WaitTracker;

// What all io loops of a store-holding process are made from.
struct IoSettings {
  process::Host* host = nullptr;
  int loops = 1;
  std::uint64_t cluster_id = 0;
  io::TransportOptions transport;
  links::OwnLineage* lineage = nullptr;
  api::Frontend::Options frontend;
  Tuning tuning;
  std::shared_ptr<process::QuotaTime::Cores> cpu_quota =
      std::make_shared<process::QuotaTime::Cores>(0);
  Micros watch_progress_interval = 600 * kSecond;
  auth::Settings auth;
  bool authenticates_peers = false;  // process::AuthenticatesPeers
  NodeTracing* tracing = nullptr;
  WaitTracker* waits = nullptr;
  api::HighWaterMarks* marks = nullptr;
  mvcc::EventMemory events;
  std::shared_ptr<EventFeed> event_feed;
  const mvcc::WatchMemory* watch_memory = nullptr;
  // Of all loops together. Each adds the change of its own rate once a second.
  std::shared_ptr<std::atomic<std::int64_t>> requests_per_second =
      std::make_shared<std::atomic<std::int64_t>>(0);
};

// Of the view that this loop answers from, and of what proxies and other nodes asked of it, as of
// its last tick, or change of facts. The loop writes, any thread reads.
struct ViewFigures {
  std::atomic<bool> ready{false};  // the others are those of a node that was ready
  std::atomic<std::uint64_t> applied{0};
  std::atomic<std::int64_t> revision{0};
  std::atomic<Time> fresh_as_of{0};  // 0: no read round was completed yet
  std::atomic<std::uint64_t> received{0};
  std::atomic<std::uint32_t> granted{0};  // reads in flight, to each proxy
  std::atomic<std::uint32_t> busy{0};     // ReadGrant::busy
  metrics::Counter busy_us;               // of the loop or its read workers, whichever is busier
  std::atomic<std::uint64_t> watchers{0};
  std::atomic<std::uint64_t> slow_watchers{0};
};

// One io loop of a voter or learner: its clients' gRPC methods, its internal request connections,
// the node that answers both, its watches, and its way to the leader.
// Thread: its loop's (constructed before it runs).
class IoServices final : public IoPort, private api::DelaySource {
 public:
  IoServices(io::Loop& loop, int index, const IoSettings& settings, mvcc::Store& store,
             CorePort& core, metrics::Registry& metrics);
  ~IoServices() override;

  void Start();
  // Ends the clients' connections in order (GOAWAY), then waits for what proxies and other nodes
  // were told to take elsewhere; `done` comes after `grace` and a moment at the latest.
  void Drain(Micros grace, std::function<void()> done);
  // Before Drain, if the node's cluster has been replaced by another one (api::WatchEdge).
  void ClusterReplaced() { watches_.ClusterReplaced(); }
  io::Loop& loop() { return loop_; }
  links::LineageTransport& transport() { return transport_; }
  api::Frontend& frontend() { return frontend_; }
  IoNode& node() { return node_; }
  api::Meter& meter() { return meter_; }
  LeaderForwarder& forwarder() { return forwarder_; }
  double CpuQuota() { return quota_time_.Quota(); }
  const ViewFigures& figures() const { return figures_; }
  links::RequestServer& requests() { return requests_; }
  const api::EdgeMetrics& edge_metrics() const { return metrics_; }
  const WatchService& watches() const { return watches_; }
  ui::EventLog& event_log() { return event_log_; }  // of a voter's first loop
  std::string StateBytes();                         // an encoded replica::NodeState

  void ServeAsked(int slot) override { node_.state().ServeAsked(slot); }
  void ViewPublished(Revision revision, const std::vector<mvcc::EventBatchPtr>& events) override;
  void WritesDone(std::vector<WriteOutcome> outcomes) override {
    node_.state().WritesDone(std::move(outcomes));
  }
  void Complete(const std::vector<CoreReply>& replies) override {
    node_.state().core().Complete(replies);
  }
  void FactsChanged(const FactsPtr& facts) override;
  void RegistryChanged(const replica::RegistryChangesPtr& changes) override {
    registry_.Changed(changes);
    ticker_.EndRest();
  }

 private:
  load::Delays Explain(WaitPath path, std::uint64_t group, Time from, Time now) const override;
  std::string_view NodeName(NodeId node) const override;

  replica::NodeState State();
  bool Crowded() const { return requests_.connections() > crowd_; }
  void SendStatus(links::RequestServer::To to);
  void OnRenewals(const io::Hello& from, std::string_view payload);
  void FlushRenewals();
  void Tick();
  bool MayRest();
  void UpdateHealth();
  void UpdateFigures();
  void UpdateGrant();
  Micros TakeIdle(Micros length);
  std::uint32_t ReadsMax();
  void WaitIdle(Time until, std::function<void()> done);
  void Greet(io::Connection& connection);

  io::Loop& loop_;
  const process::Host& host_;
  const int index_;
  const int loops_;
  const std::size_t crowd_;        // Tuning::crowd_connections
  replica::RenewBundle renewals_;  // for the core loop, at the next tick
  mvcc::Store& store_;
  WaitTracker& waits_;
  load::Gaps pauses_{WaitStage::kPause};
  Time reported_at_ = 0;  // to the proxies
  FactsPtr facts_ = std::make_shared<const Facts>();
  api::EdgeMetrics metrics_;  // outlives the repliers
  links::RegistrySender registry_;
  links::RulesSender rules_;
  links::RequestServer requests_;  // outlives the repliers that the next ones hold
  links::LineageTransport transport_;
  LeaderForwarder forwarder_;
  IoNode node_;
  api::Meter meter_;
  WatchService watches_;
  api::Frontend frontend_;
  ReadGrant grant_;
  process::QuotaTime quota_time_;
  Time granted_at_ = 0;
  Micros idle_before_ = 0;                    // the loop's idle time as of then
  std::optional<io::RunnableTime> runnable_;  // of the loop's thread; a driven loop has none
  std::uint64_t answered_before_ = 0;
  Time overloaded_until_ = 0;
  io::Ticker ticker_{loop_, [this](Micros /*lateness*/) { Tick(); }};
  // For requests per second: counts at the last full second.
  Time counted_at_ = 0;
  std::uint64_t counted_ = 0;
  std::int64_t per_second_ = 0;
  const std::shared_ptr<std::atomic<std::int64_t>> all_per_second_;
  ViewFigures figures_;
  ui::EventLog event_log_;
};

}  // namespace coppice::node
