#pragma once

#include <deque>
#include <set>
#include <string>

#include "common/mvcc_types/ops.h"
#include "test/sim/clients/root_calls.h"
#include "test/sim/clients/shared.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// PrefixAdministrator lists the key groups for read leases. Until the cluster is healed, it then
// adds and removes prefixes and changes the duration. Some of its changes conflict with the list or
// race with each other. After healing, it makes sure that the last key group is listed,
// with a duration that is long enough for the network.
// Thread: one. The world and `shared` outlive it.
class PrefixAdministrator {
 public:
  PrefixAdministrator(ClientWorld& world, Shared& shared);

  void Start();
  // The duration that it asked for last.
  Micros duration() const { return duration_; }
  // It has added the last key group since healing.
  bool finished() const { return finished_; }

 private:
  void NextAfter(Micros pause);
  void Next();
  void Disturb();
  void Ended(const Status& status);
  void Send(const mvcc::ReadLeaseOp& op, RootCalls::Done done);
  mvcc::ReadLeaseOp DrawDuration();

  ClientWorld& world_;
  Shared& shared_;
  Rng rng_;
  RootCalls calls_;
  std::deque<mvcc::ReadLeaseOp> queue_;
  std::set<std::string> listed_;  // as far as it knows
  Micros duration_ = 0;
  bool finishing_ = false;
  bool finished_ = false;
};

}  // namespace coppice::sim
