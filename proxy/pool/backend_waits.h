#pragma once

#include <map>

#include "common/load/wait_history.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// BackendWaits remembers when a proxy loop's backends were silent, what they reported waiting for,
// and when the loop itself did not run. From that it explains a request's time at a backend, even
// if no answer came (ADR 0045). Pure. Thread: its loop's.
class BackendWaits {
 public:
  // Takes a backend's row after each report, and at each tick. `heard_at` shows its silences.
  void Heard(const Backend& backend, bool reported);
  void Tick(Time now);  // every 100 ms

  // Adds all the time from `from` to `to`, which is not after the loop's time.
  void Explain(NodeId node, WaitPath path, Time from, Time to, load::Delays& out) const;

 private:
  struct Node {
    load::Gaps silences{WaitStage::kSilence};
    load::WaitHistory reported;
  };

  std::map<NodeId, Node> nodes_;
  load::Gaps pauses_{WaitStage::kPause};
};

}  // namespace coppice::proxy
