#pragma once

#include "common/base/metrics.h"

namespace coppice::proxy {

// RequestCounters holds the metrics of a ProxyNode. They are null until AddTo.
struct RequestCounters {
  metrics::Counter* coalesced = nullptr;
  metrics::Counter* retried = nullptr;
  metrics::Counter* unknown = nullptr;
  metrics::Counter* spilled = nullptr;
  metrics::Counter* came_back = nullptr;
  metrics::Counter* held = nullptr;
  metrics::Counter* reread = nullptr;

  void AddTo(metrics::Registry& registry) {
    coalesced = &registry.AddCounter("coppice_proxy_coalesced_total",
                                     "Reads that shared the upstream read of an identical one");
    retried = &registry.AddCounter("coppice_proxy_retried_total",
                                   "Requests sent to another backend after one did not do them");
    unknown = &registry.AddCounter("coppice_proxy_outcome_unknown_total",
                                   "Mutations whose backend was lost before it answered");
    spilled = &registry.AddCounter(
        "coppice_proxy_spilled_total",
        "Times that reads went to another node because the first in order had no room");
    came_back = &registry.AddCounter(
        "coppice_proxy_came_back_total",
        "Times that the first node in order had room again after reads had spilled");
    held = &registry.AddCounter("coppice_proxy_held_total",
                                "Reads that queued because no node had room");
    reread = &registry.AddCounter(
        "coppice_proxy_reread_total",
        "Reads repeated because the answer was older than an earlier one on their connection");
  }
};

}  // namespace coppice::proxy
