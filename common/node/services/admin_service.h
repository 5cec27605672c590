#pragma once

#include <functional>
#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"
#include "common/node/services/top_service.h"

namespace coppice::node {

// AdminService answers `coppicectl cluster` (coppice.Admin): the state of all nodes. Thread: its
// loop's.
class AdminService {
 public:
  // `requests_per_second`: of the whole node; null: not counted.
  AdminService(io::Loop& loop, StateAccess& state, const CorePort& core, TopService& top,
               std::function<double()> requests_per_second)
      : loop_(loop),
        state_(state),
        core_(core),
        top_(top),
        requests_per_second_(std::move(requests_per_second)) {}
  void Register(MethodTable& table);

 private:
  void ClusterStatus(const api::Request& request, std::unique_ptr<api::Replier> replier);

  io::Loop& loop_;
  StateAccess& state_;
  const CorePort& core_;
  TopService& top_;
  const std::function<double()> requests_per_second_;
};

}  // namespace coppice::node
