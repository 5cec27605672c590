#pragma once

#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/links/link.h"

namespace coppice::learner {

// HeartbeatLink carries a learner's registry heartbeats while it fetches a snapshot and so has no
// upstream. Without them the cluster would drop it from the list of nodes, and report it as lost.
// It tries its addresses in turn, and stays with a node while that is ready.
// Thread: the core loop's.
class HeartbeatLink final : private links::Link::Observer {
 public:
  // `turns` gets a turn when connection() becomes usable. `addresses` must not be empty.
  HeartbeatLink(io::Turns& turns, io::Transport& transport, std::vector<api::Url> addresses,
                Rng rng);

  // Null unless the node at its other end is ready.
  io::Connection* connection() const { return ready_ ? link_->connection() : nullptr; }

 private:
  void DialNext();
  void OnUp(links::Link& /*link*/, io::Connection& /*connection*/) override {}
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnDown(links::Link& /*link*/, const Status& /*reason*/) override { DialNext(); }
  void OnFailed(links::Link& /*link*/, const Status& /*reason*/) override { DialNext(); }

  io::Turns& turns_;
  io::Transport& transport_;
  const std::vector<api::Url> addresses_;
  Rng rng_;
  std::size_t dials_ = 0;
  std::unique_ptr<links::Link> link_;
  bool ready_ = false;
};

}  // namespace coppice::learner
