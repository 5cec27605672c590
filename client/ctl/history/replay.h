#pragma once

#include <functional>

#include "client/ctl/history/reader.h"

namespace coppice::ctl {

// To serve a watch from the past, etcd loads every later revision of all keys, once for each 1,000
// revisions that it sends, and applies no write meanwhile. Going back further needs --force.
inline constexpr Revision kEtcdReplayMax = 20'000;

struct ReplayOptions {
  KeySpan span;
  Revision first = 0;      // at least 2
  Revision last = 0;       // at most the current revision
  bool skip_puts = false;  // lets the server omit them
  bool force = false;      // ignores kEtcdReplayMax
};

// Visits the events of past revisions in order, each once, until `visit` returns false. It uses a
// watch without prev_kv, so deleted values are never sent. A revision that is too large for a watch
// is reconstructed from paged reads. Blocks.
using VisitEvent = std::function<bool(const mvccpb::Event& event)>;
Outcome ReplayHistory(HistoryReader& reader, const ReplayOptions& options, const VisitEvent& visit);

}  // namespace coppice::ctl
