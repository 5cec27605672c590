#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "test/sim/coverage.h"
#include "test/sim/ports.h"

namespace coppice::sim {

struct Plan;

struct RunOptions {
  std::uint64_t seed = 0;
  // What `--shrink` leaves out.
  std::uint32_t fault_kinds_off = 0;                           // bits by FaultKind
  int voters = -1, learners = -1, proxies = -1, clients = -1;  // -1: as the seed says
  // Voters that are added while it runs, as others are removed; 0: the members stay; -1: as the
  // seed says.
  int spares = -1;
  int auth = -1;         // 1: with authentication; 0: without; -1: as the seed says
  int regions = -1;      // 1 to 3; -1: as the seed says
  int slow_nodes = -1;   // 1: nodes stutter and answer slowly; 0: neither; -1: as the seed says
  int pipeline = -1;     // 1: writes are pipelined; 0: they are not; -1: as the seed says
  int read_leases = -1;  // 1: a run that is focused on them; 0: none; -1: as the seed says
  int rejoin = -1;   // 1: voters lose their volumes and rejoin; 0: none do; -1: as the seed says
  int lasting = -1;  // 1: with a lasting phase; 0: without; -1: as the seed says
  int caches = -1;   // 1: two clients have a cache; 0: none has; -1: as the seed says
  int attach = 0;    // 1: the cluster attaches to a model of etcd (attach/world.h)
  int replace = 0;   // 1: the voters are replaced under learners and proxies (replace/world.h)
  std::uint64_t operations_max = UINT64_MAX;
  std::string trace_file;         // every event, a line each; empty: none
  void (*bias)(Plan&) = nullptr;  // makes something likely that most seeds lack
};

struct RunResult {
  bool valid = true;  // enough was done to say something
  std::vector<Violation> violations;
  Coverage coverage;
  std::uint64_t trace_hash = 0;
  std::uint64_t events = 0;
  std::uint64_t succeeded = 0;  // operations
  std::string plan;             // cluster and faults of this seed, in a line
  bool failed() const { return !violations.empty(); }
};

// One seed, from nothing to its verdict, on the calling thread.
RunResult RunSeed(const RunOptions& options);

}  // namespace coppice::sim
