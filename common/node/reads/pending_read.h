#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "common/base/recycled.h"
#include "common/node/reads/reads.h"
#include "common/trace/span_ref.h"

namespace coppice::node {

// Pending is a read from its arrival until its answer. Only the sources of Reads include this.
struct Reads::Pending : replica::ReadNode, Recycled<Pending> {
  explicit Pending(ReadBody&& the_body) : body(std::move(the_body)) {}

  ReadBody body;
  std::unique_ptr<api::Replier> replier;
  api::Principal principal;  // the replier keeps its strings
  api::Method method = api::Method::kUnknown;
  io::Activity activity;
  Time admitted = 0;
  std::int64_t keys = 0;  // that it scans; 0 for a single key
  bool paced = false;     // the pacer counts it
  ReadPacing pacing;
  trace::SpanRef span;
  // What the request asked for, while the read waits for its connection's own revision instead.
  struct Bounds {
    Revision min_revision;
    Time deadline;
  };
  std::optional<Bounds> requested;
};

}  // namespace coppice::node
