#pragma once

#include <array>
#include <cstdint>
#include <optional>

#include "common/api/methods.h"
#include "common/load/wait_history.h"
#include "proxy/routing/read_chooser.h"
#include "proxy/routing/read_costs.h"

namespace coppice::proxy {

// Attempt is one try at a request, with its hedges.
struct Attempt {
  struct Copy {
    BackendId backend = 0;
    Time sent_at = 0;
  };

  const Copy& HedgeTo(BackendId other) const { return hedges[other == hedges[0].backend ? 0 : 1]; }

  BackendId backend = 0;
  Time sent_at = 0;
  std::array<Copy, 2> hedges{};  // the second is for when the first one's backend hangs too
  std::uint8_t hedged = 0;       // how many of them were sent
  bool racing = false;           // a hedge is in flight, and none has failed
};

// Leg is where a request waits now.
struct Leg {
  bool stranded() const { return since != 0 && node == NodeId(); }

  NodeId node;     // 0: no backend is fit for it
  Time since = 0;  // 0: it is in one of the proxy's queues
};

// Trip is the routing state in a request group's record. The ProxyNode maintains it.
struct Trip {
  std::uint32_t attempt = 0;  // grows when one ends (GroupReplier)
  bool may_repeat = false;
  api::Hedging hedging = api::Hedging::kNever;
  bool reads_keys = false;     // and writes none
  bool hurried = false;        // it does not wait for a backend until its deadline
  bool answered = false;       // its clients are taking turns to get the answer
  ReadCosts::Shape shape = 0;  // if it reads keys
  int tries = 0;
  Want want;
  std::optional<BackendId> avoid;  // has refused or lost it
  std::int64_t place = 0;          // among the reads that wait for capacity; 0: it does not wait
  Time held_at = 0;                // since when it does
  Attempt sent;                    // the last one

  Leg leg;
  WaitPath path = WaitPath::kAll;
  load::Delays earlier;  // of the legs before
};

}  // namespace coppice::proxy
