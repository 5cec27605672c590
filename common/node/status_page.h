#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/process/flags/flags.h"
#include "common/rpc/server.h"
#include "common/ui/capacity_metrics.h"
#include "common/ui/page_server.h"
#include "common/ui/responder.h"
#include "common/ui/sampler.h"
#include "common/ui/stop_notice.h"

namespace coppice::node {

class StoreTier;

// StatusPage connects the status page (common/ui) to a voter or learner. Every such node answers
// requests for its figures, and calls of Top; one with a metrics port also serves the page. Thread:
// main's.
class StatusPage {
 public:
  // `tier` has its I/O loops; it and `flags` outlive this.
  StatusPage(StoreTier& tier, const process::CommonFlags& flags, NodeId self);
  ~StatusPage() { *alive_ = false; }

  // At a voter, before Start. `syncs` outlives this.
  void SetLogSyncs(const metrics::Histogram& syncs) { syncs_ = &syncs; }
  // At a learner, before Start. The first I/O loop calls `paths` and `figures`.
  void SetKeptStores(std::function<std::vector<std::string>()> paths) { kept_ = std::move(paths); }
  void SetArchive(std::function<ui::ArchiveFigures()> figures) { archive_ = std::move(figures); }
  // Before the loops run: begins to measure and export the load, at a voter also the cluster's.
  void Start(rpc::HttpHandler http, NodeRole role);
  // The server of the metrics port, on the core loop. Called once, or never.
  std::unique_ptr<rpc::Server> MakeServer(rpc::HttpHandler http);
  // At a learner, sends a ui::StopNotice before it calls `done`: to the voters or, before it has a
  // registry, to `upstreams`. Thread: the first I/O loop's.
  void AnnounceStop(const std::vector<api::Url>& upstreams, std::function<void()> done);
  // At a voter, adds the change of a Raft connection to the recent events. Thread: any.
  void OnVoterConnection(NodeId voter, bool connected);

 private:
  void AddLoadGauges(NodeRole role);
  // These run on the I/O loop that they read.
  void ReadLoop(int index, ui::Sampler::Draft& draft);
  void ReadProcess(ui::Figures& own);  // on the first
  void CountLoop(int index, ui::LoadCounters& counters);
  void PollForTop(int index);
  void OnStopping(NodeId node);
  ui::Roster MakeRoster() const;
  Status CheckRules() const;

  StoreTier& tier_;
  const process::CommonFlags& flags_;
  const NodeId self_;
  ui::Sampler sampler_;
  std::deque<ui::Responder> responders_;                         // by I/O loop
  ui::Gatherer gatherer_;                                        // on the first I/O loop
  std::array<std::uint64_t, ui::kWriteStageCount> worker_us_{};  // on the first I/O loop
  const metrics::Histogram* syncs_ = nullptr;
  std::function<std::vector<std::string>()> kept_;
  std::function<ui::ArchiveFigures()> archive_;
  std::optional<ui::CapacityMetrics> capacity_;
  std::optional<ui::StopNotice> stop_notice_;
  std::unique_ptr<ui::PageServer> page_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace coppice::node
