#pragma once

#include <map>
#include <memory>
#include <string>

#include "common/base/rng.h"
#include "common/mvcc/stamps/stamp_row.h"
#include "test/sim/ports.h"

namespace coppice::sim {

class Machine;
class World;

// StampChecker gives one voter a wrong wall clock, and asks random nodes for the revisions at new
// and earlier times. At the end, it compares those answers and every store's stamps with the
// committed log (ADR 0063). Thread: the world's.
class StampChecker final : private CallEvents {
 public:
  StampChecker(World& world, ClientWorld& client);

  void Start();
  void Stop() { stopped_ = true; }
  void Check();

 private:
  using Stamps = std::map<Revision, mvcc::Stamp>;

  void Ask();
  void OnMessage(std::string_view message) override;
  void OnEnd(const CallEnd& end) override;
  void CheckTime(const mvcc::StampTime& time, Time committed_at);
  Stamps StampsOfLog();
  void CheckStore(Machine& machine, const Stamps& logged);

  World& world_;
  ClientWorld& client_;
  Rng rng_;
  std::unique_ptr<Call> call_;
  Micros asked_ = 0;
  std::map<Micros, Revision> answers_;
  bool wrong_clock_ = false;
  bool stopped_ = false;
};

}  // namespace coppice::sim
