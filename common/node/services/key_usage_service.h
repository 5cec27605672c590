#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// KeyUsageService answers Admin/KeyUsage on a worker thread. It reads the local state, so it needs
// no leader. Thread: its io loop's.
class KeyUsageService {
 public:
  explicit KeyUsageService(StateAccess& state) : state_(state) {}
  void Register(MethodTable& table);

 private:
  void Measure(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
};

}  // namespace coppice::node
