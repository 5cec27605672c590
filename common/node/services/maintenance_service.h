#pragma once

#include <memory>
#include <set>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/node/ports.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// MaintenanceService answers etcd's maintenance requests on one io loop: alarms, status,
// defragmentation, moving the leader.
// Thread: its loop's.
class MaintenanceService {
 public:
  MaintenanceService(io::Loop& loop, StateAccess& state, const CorePort& core)
      : loop_(loop), state_(state), core_(core) {}
  void Register(MethodTable& table);

 private:
  void Alarm(const api::Request& request, const pb::AlarmRequest& parsed,
             std::unique_ptr<api::Replier> replier);
  void ReportStatus(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Defragment(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MoveLeader(const api::Request& request, const pb::MoveLeaderRequest& parsed,
                  std::unique_ptr<api::Replier> replier);
  bool IsMember(NodeId id) const;  // a voter
  bool AdmitAlarm(NodeId id);

  io::Loop& loop_;
  StateAccess& state_;
  const CorePort& core_;
  std::int64_t disk_bytes_ = 0;  // of the store, as of measured_at_
  Time measured_at_ = -kSecond;
  std::uint64_t defragmentations_ = 0;  // as of measured_at_
  std::set<NodeId> admitted_alarms_;    // recent ones, of non-members
  Time alarm_admitted_at_ = 0;
};

}  // namespace coppice::node
