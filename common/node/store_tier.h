#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/api/http/http.h"
#include "common/api/urls.h"
#include "common/base/metrics.h"
#include "common/io/transport/transport.h"
#include "common/mvcc/store.h"
#include "common/node/core/replica_core.h"
#include "common/node/core/source_finder.h"
#include "common/node/io_services.h"
#include "common/node/requests/tuning.h"
#include "common/node/store_metrics.h"
#include "common/process/data_dir/store_place.h"
#include "common/process/flags/flags.h"
#include "common/process/listeners.h"
#include "common/process/runtime.h"
#include "common/process/tracing.h"

namespace coppice::node {

class StatusPage;

// StoreTier is everything that a voter and a learner have in common: the core loop, the io loops'
// services, the listeners, and an orderly end. What differs is the log (node::Log), which the owner
// gives to core() before Start. Thread: built on main's before Run; then the core loop's.
class StoreTier {
 public:
  struct Options {
    process::CommonFlags flags;
    std::vector<api::Url> listen_peer_urls;
    io::Hello hello;  // cluster id (0: not known yet), node id, boot nonce, role
    api::Limits limits;
    ReplicaCore::Options core;  // but for what follows from `hello` and `tuning`
    Tuning tuning;
    process::Storage storage;
    process::StorePlace place;  // where the store is
  };

  // How its store is to be opened.
  static mvcc::StoreOptions StoreOptions(process::Runtime& runtime,
                                         const process::CommonFlags& flags, const Tuning& tuning);
  StoreTier(process::Runtime& runtime, std::unique_ptr<mvcc::Store> store, Options options);
  ~StoreTier();

  // Bind the addresses for other processes, and those for clients and metrics; the error names the
  // one that could not be. Under the simulator no client comes through a socket.
  Status ListenForPeers();
  Status ListenForClients();
  // Before Start. /readyz fails while `check` returns a reason. Any loop may call it.
  void SetReadinessCheck(std::function<std::string()> check) { why_unready_ = std::move(check); }
  void Start();
  // Tells proxies and load balancers, after --shutdown-delay listens no more and drains clients
  // (GOAWAY), then stops the loops.
  void Shutdown();
  // The same at once, for a node whose cluster's place another one has taken: its clients' watches
  // end with an error that says so, after which no client resumes them.
  void ShutdownReplaced();
  // After Run: flushes the store.
  Status Close();
  // Whether the node has stopped by itself, to free its index before it loads a snapshot. Its owner
  // is to destroy it and open another.
  bool reopens() const { return reopens_; }

  ReplicaCore& core() { return core_; }
  const Facts& facts() const { return core_.board().facts(); }
  io::Transport& transport() { return core_transport_; }  // of the core loop
  const CatchUp& catch_up() const { return catch_up_; }
  process::Runtime& runtime() { return runtime_; }
  IoServices& io(int index) { return *ios_[static_cast<std::size_t>(index)]; }
  int io_count() const { return static_cast<int>(ios_.size()); }
  metrics::Registry& metrics() { return metrics_; }
  tls::Monitor& certificates() { return certificates_; }
  StatusPage& status_page() { return *status_page_; }
  NodeTracing* tracing() { return node_tracing_.get(); }  // null while tracing is off

 private:
  io::TransportOptions PeerTransport() const;
  io::TransportOptions CoreTransport() const;
  IoSettings Settings();
  rpc::HttpHandler Http(bool client_port);
  io::Transport* ChooseLoop(const io::Hello& hello);
  void AddGauges();
  void AddIoGauges();
  void Reopen(const char* why);
  void EndClientsAfterDelay();
  void EndClients(Micros delay, bool announce_stop);
  void AwaitReadLeases(Time until, const std::function<void()>& done);

  process::Runtime& runtime_;
  std::unique_ptr<mvcc::Store> store_;
  Options options_;
  metrics::Registry metrics_;
  tls::Monitor certificates_ = process::MonitorCertificates(options_.flags, metrics_);
  api::HighWaterMarks marks_;
  const mvcc::WatchMemory watch_memory_;
  const process::Tracing tracing_;
  const std::unique_ptr<NodeTracing> node_tracing_;
  const std::shared_ptr<io::PeerGate> peer_gate_;
  ReplicaCore core_;
  links::LineageTransport core_transport_;
  const std::unique_ptr<io::Listener> peer_listener_;
  std::vector<std::unique_ptr<IoServices>> ios_;
  SourceFinder source_finder_{core_.turns(), core_transport_, Rng(runtime_.host().RandomId())};
  CatchUp catch_up_;
  std::unique_ptr<StoreMetrics> store_metrics_;  // null where nothing can scrape them
  std::unique_ptr<StatusPage> status_page_;
  process::ClientListeners listeners_{runtime_, options_.flags};
  std::function<std::string()> why_unready_;
  std::function<void(const MemoryPlan&)> resize_;  // the budgets of the io loops
  int next_io_ = 0;
  bool stopping_ = false;
  bool reopens_ = false;
};

}  // namespace coppice::node
