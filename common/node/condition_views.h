#pragma once

#include <string>
#include <vector>

#include "common/api/http/http.h"
#include "common/node/ports.h"
#include "common/replica/replica_wire.h"

// What a node's Condition looks like from outside. Pure.
namespace coppice::node {

// Those that any member has raised.
api::AlarmBits AlarmBitsOf(const Facts& facts);

// Symptoms are what the thread that answers a health check finds out itself, because the core loop
// may be the one that hangs, or because the text changes too often to be published. Empty: none.
struct Symptoms {
  std::string hang{};
  std::string memory{};    // mvcc::Store::MemoryShortage
  std::string join{};      // JoinProgress::text
  std::string obstacle{};  // StoreTier::SetReadinessCheck
  bool starting = false;   // the gauges are not those of a ready node yet
};

// For /readyz, /livez, /health, gRPC health and the metrics.
api::HealthStatus HealthStatusOf(const Facts& facts, const Symptoms& symptoms = {});
// For proxies and the status page, without the figures of an I/O loop.
replica::NodeState NodeStateOf(const Facts& facts);
// For the `errors` of Maintenance.Status.
std::vector<std::string> StatusErrorsOf(const Facts& facts);

}  // namespace coppice::node
