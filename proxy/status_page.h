#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "common/process/flags/flags.h"
#include "common/process/quota_time.h"
#include "common/replica/registry/registration.h"
#include "common/rpc/server.h"
#include "common/ui/page_server.h"
#include "common/ui/sampler.h"
#include "common/ui/stop_notice.h"

namespace coppice::proxy {

class Proxy;

// StatusPage connects the status page (common/ui) to a proxy. The first loop answers the voters'
// requests for its figures, and serves the page. Thread: main's.
class StatusPage {
 public:
  // `proxy` has its loops, and outlives this.
  StatusPage(Proxy& proxy, NodeId self, const process::CommonFlags& flags);

  // Before the loops run: begins to measure the load, and exports it.
  void Start(metrics::Registry& registry);
  // The server of the metrics port. `own` describes this proxy while it is not registered.
  std::unique_ptr<rpc::Server> MakeServer(std::function<replica::Registration()> own,
                                          const process::CommonFlags& flags);
  // Sends a ui::StopNotice, then calls `done`. Thread: the first loop's.
  void AnnounceStop(std::function<void()> done);

 private:
  // These run on the loop that they read.
  void ReadLoop(int index, ui::Sampler::Draft& draft) const;
  void CountLoop(int index, const ui::LoopFigures& times, ui::LoadCounters& counters);
  void SendFigures(std::uint64_t connection, std::string_view request);
  ui::Roster MakeRoster(replica::Registration own) const;

  Proxy& proxy_;
  const NodeId self_;
  const std::shared_ptr<process::QuotaTime::Cores> quota_ =
      std::make_shared<process::QuotaTime::Cores>(0);
  process::QuotaTime quota_time_;
  ui::Sampler sampler_;
  std::optional<ui::Gatherer> gatherer_;
  std::optional<ui::StopNotice> stop_notice_;
  std::unique_ptr<ui::PageServer> page_;
};

}  // namespace coppice::proxy
