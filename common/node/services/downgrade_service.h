#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// DowngradeService answers Maintenance/Downgrade at the leader. Versions are Coppice's own, such as
// "0.2". One enable or cancel request waits for its log entry at a time. Thread: its loop's.
class DowngradeService {
 public:
  DowngradeService(io::Loop& loop, StateAccess& state) : loop_(loop), state_(state) {}
  void Register(MethodTable& table);
  struct Action {
    MinorVersion target = 0;  // 0 cancels
    bool change = false;      // false: it only validates
  };
  static StatusOr<Action> Parse(const api::Request& request);

 private:
  void Downgrade(const api::Request& request, const Action& action,
                 std::unique_ptr<api::Replier> replier);
  void Decide(Action action, std::unique_ptr<api::Replier> replier);
  void Finish(MinorVersion target, api::Replier& replier);

  io::Loop& loop_;
  StateAccess& state_;
};

}  // namespace coppice::node
