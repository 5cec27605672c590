#pragma once

#include <algorithm>

#include "common/node/ports.h"
#include "common/node/reads/pending_read.h"

namespace coppice::node {

// ReadSource gives the stages of the read path the store's views and the node's status, and
// describes the origin of a response. Thread: its I/O loop's; `store` by any.
struct ReadSource {
  // Both return the latest view. The first is valid until the turn ends.
  const mvcc::ReadView& View() const { return store.View(loop); }
  mvcc::ViewPtr Pin() const { return store.Pin(loop); }

  api::ResponseHeader HeaderOf(const mvcc::ReadView& view) const {
    return {facts->cluster_id, facts->node, view.revision, view.term};
  }
  api::Served ServedFrom(const mvcc::ReadView& view, const PendingRead& read) const {
    api::Served served{.by = facts->node, .mode = read.consistency.mode};
    served.at = read.admitted;
    if (view.fresh_as_of != 0) {
      served.staleness = std::max<Micros>(read.admitted - view.fresh_as_of, 0);
    } else if (read.linearizable()) {
      served.staleness = 0;  // the first round's timestamp waits while a worker applies entries
    }
    served.compact_revision = view.compact_revision;
    served.keys = static_cast<std::uint64_t>(read.keys);
    return served;
  }

  mvcc::Store& store;
  const int loop;  // the number by which the store and the core loop know the I/O loop
  FactsPtr facts{};
};

}  // namespace coppice::node
