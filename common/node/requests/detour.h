#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/links/backend.h"
#include "common/node/ports.h"

namespace coppice::node {

// Whether a node accepts requests and has sent bytes within a second. Nodes report twice as often.
bool IsResponsive(const links::Backend* backend, Time now);

// Detour finds a node through which requests reach the leader while this node cannot reach it, or
// does not know it. It tries the other voters and the upstreams in turn, and keeps the first that
// is ready and has a leader. Thread: its io loop's.
class Detour {
 public:
  // `observer` hears of the connections, and must pass their frames to OnFrame.
  Detour(io::Loop& loop, io::Transport& transport, links::Backend::Observer& observer)
      : loop_(loop), transport_(transport), observer_(observer) {}

  // Called regularly while a detour is needed. Both return the connection that was given up, if
  // any, which may still have requests to answer.
  std::unique_ptr<links::Backend> Search(const Facts& facts, const std::vector<api::Url>& upstreams,
                                         Rng& rng);
  std::unique_ptr<links::Backend> End();

  void OnFrame(const links::Backend& from, const io::Frame& frame);
  bool usable() const { return forwards_ && IsResponsive(backend_.get(), loop_.now()); }
  links::Backend* backend() const { return backend_.get(); }  // may be null

 private:
  io::Loop& loop_;
  io::Transport& transport_;
  links::Backend::Observer& observer_;
  std::unique_ptr<links::Backend> backend_;
  NodeId self_;
  bool forwards_ = false;  // by its last report
  Time give_up_at_ = 0;    // unless it is usable
  std::size_t next_ = 0;
};

}  // namespace coppice::node
