#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/replica/membership.h"

namespace coppice::sim {

class Machine;
class World;

// VolumeLoss empties the disks of voters that run with --rejoin, and restarts them without an
// operator. It checks that no voter runs under an ID whose log is lost, that no second cluster
// forms, and that leaders keep the rules of docs/internals/adr/0041-rejoin.md. It does nothing
// unless the plan has FaultKind::kVolumeLoss. Thread: the world's.
class VolumeLoss {
 public:
  explicit VolumeLoss(World& world) : world_(world) {}

  void Start();
  void Stop() { stopped_ = true; }
  // The voter `name` has received a Raft message.
  void Took(const std::string& name, NodeId from);
  // After a turn of a voter, once the world's log is up to date.
  void Turned(Machine& machine);
  // Ends a run: empties the disks of so many voters that the rest are no quorum, and checks that
  // none of them starts.
  void LoseQuorum();

 private:
  // What a voter has observed, in true time.
  struct Observed {
    Term leading;  // the last term in which it led
    Time leading_since = 0;
    replica::Membership members;  // the newest in its log
    Index members_index;
    std::map<NodeId, Time> heard_at;
  };

  bool on() const;
  std::vector<Machine*> Voters();
  void Next();
  void Strike();
  void Lose(Machine& machine);
  void CheckIdentity(Machine& machine);
  void CheckChange(const std::string& leader, const Observed& seen,
                   const replica::Membership& next);

  World& world_;
  Rng rng_{0};
  bool stopped_ = false;
  std::uint64_t cluster_id_ = 0;
  std::set<NodeId> forgotten_;  // members whose log is lost
  std::map<std::string, Observed> observed_;
};

}  // namespace coppice::sim
