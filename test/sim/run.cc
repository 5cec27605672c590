#include "test/sim/run.h"

#include "test/sim/attach/world.h"
#include "test/sim/plan.h"
#include "test/sim/replace/world.h"
#include "test/sim/world.h"

namespace coppice::sim {

RunResult RunSeed(const RunOptions& options) {
  PlanChanges changes;
  changes.fault_kinds_off = options.fault_kinds_off;
  changes.voters = options.voters;
  changes.learners = options.learners;
  changes.proxies = options.proxies;
  changes.clients = options.clients;
  changes.spares = options.spares;
  changes.auth = options.auth;
  changes.regions = options.regions;
  changes.slow_nodes = options.slow_nodes;
  changes.pipeline = options.pipeline;
  changes.read_leases = options.read_leases;
  changes.rejoin = options.rejoin;
  changes.lasting = options.lasting;
  changes.caches = options.caches;
  if (options.attach != 0 || options.replace != 0) {
    changes.auth = changes.read_leases = changes.rejoin = changes.lasting = changes.caches = 0;
    changes.regions = 1;
  }
  Plan plan = MakePlan(options.seed, changes);
  if (options.bias != nullptr) options.bias(plan);
  if (options.attach != 0) return RunAttached(plan, options);
  if (options.replace != 0) return RunReplaced(plan, options);
  return World(plan, options).Run();
}

}  // namespace coppice::sim
