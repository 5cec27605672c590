#pragma once

#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "common/api/node.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::ui {
struct Round;
}

namespace coppice::node {

// TopService answers coppice.Admin/Top, and ClusterStatus with `report_only`. Calls that overlap
// share one poll of the cluster, which needs no leader. Thread: its I/O loop's.
class TopService {
 public:
  explicit TopService(StateAccess& state) : state_(state) {}

  void Register(MethodTable& table);
  // Before the loop runs. Each call of `poll` is followed by one of Answer.
  void SetPoll(std::function<void()> poll) { poll_ = std::move(poll); }
  void Answer(const ui::Round& round);
  void Top(const api::Request& request, std::unique_ptr<api::Replier> replier);

 private:
  struct Call {
    api::Method method;
    bool root;
    std::unique_ptr<api::Replier> replier;
  };

  StateAccess& state_;
  std::function<void()> poll_;
  std::vector<Call> waiting_;
};

}  // namespace coppice::node
