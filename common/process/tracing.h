#pragma once

#include <cstdint>
#include <memory>

#include "common/base/metrics.h"
#include "common/base/node_role.h"
#include "common/process/flags/flags.h"
#include "common/process/host.h"
#include "common/trace/tracer.h"

namespace coppice::trace {
class Exporter;
}

namespace coppice::process {

// Tracing starts a process's tracer and exporter if the flags enable them, and registers their
// metrics. If they do not, it takes nothing from the host, so a simulation runs as without it.
// Thread: main's.
class Tracing {
 public:
  Tracing(const CommonFlags& flags, NodeRole role, std::uint64_t node_id, Host& host,
          metrics::Registry& metrics);
  ~Tracing();

  // Null while tracing is off.
  trace::Tracer* tracer() const { return tracer_.get(); }

 private:
  std::shared_ptr<trace::Tracer> tracer_;
  std::unique_ptr<trace::Exporter> exporter_;
};

}  // namespace coppice::process
