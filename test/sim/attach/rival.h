#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "test/sim/attach/clients.h"
#include "test/sim/client.h"
#include "test/sim/committed_log.h"
#include "test/sim/machine.h"

namespace coppice::sim {

// Rival is a second attached cluster, of one voter. Its clients are held to the same history as the
// first's, whichever of the two takes over. Thread: the world's.
class Rival {
 public:
  Rival(Fabric& fabric, const Plan& plan, ModelEtcd& etcd, TrueHistory& history);

  Machine& machine() { return machine_; }
  AttachClients& clients() { return clients_; }
  void CutOver();

 private:
  Machine::Hooks MakeHooks();

  Fabric& fabric_;
  TrueHistory& history_;
  CommittedLog log_{fabric_.coverage};
  std::size_t taken_ = 0;  // of its entries, by the history
  const std::string name_ = "w1";
  const std::vector<Endpoint> endpoints_{{name_, NodeRole::kVoter}};
  Machine machine_;
  SimClient client_;
  AttachClients clients_;
};

}  // namespace coppice::sim
