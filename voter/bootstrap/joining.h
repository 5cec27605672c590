#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/io/transport/transport.h"
#include "common/process/data_dir/initial_cluster.h"
#include "common/process/data_dir/joined_file.h"
#include "voter/peer_request.h"

namespace coppice::voter {

// Joining is the first start of a voter that was added to a running cluster
// (--initial-cluster-state existing). It tells the leader, through whichever other member answers,
// with which data directory it will take part, and learns its id. That is in the log before it has
// a vote: one that comes with another directory later has lost its disk, and is refused
// (docs/internals/adr/0025-members.md). With --rejoin, such a voter asks the leader to replace its
// member instead (docs/internals/adr/0041-rejoin.md). Asks for as long as it takes.
// Thread: the loop's.
class Joining {
 public:
  using Done = std::function<void(StatusOr<process::Joined>)>;
  // Runs before each request for a replacement. An error is passed to Done instead.
  using BeforeReplace = std::function<Status()>;

  // `others`: peer addresses to ask. The transport outlives it.
  Joining(io::Loop& loop, io::Transport& transport, std::vector<api::Url> others,
          replica::MemberStart start, Rng rng);
  // If no member has this voter's URLs as they are spelled, it looks for one whose URLs resolve to
  // the same addresses. `look_up` may block the loop.
  void ResolveHostsWith(process::HostLookup look_up) { look_up_ = std::move(look_up); }
  // `done` runs once, from within a turn. An error: the cluster does not take this voter. Without
  // `before_replace`, it never asks for a replacement.
  void Start(Done done, BeforeReplace before_replace);
  // Whether a request has ended without a yes or a no. The cluster may still act on such a one.
  bool in_doubt() const { return asked_ > 0; }

 private:
  void Ask(api::Method method);
  void Answered(api::Method method, const Status& status, const std::string& response);
  void Listed(const Status& status, const std::string& response);
  std::string WhyWaiting(const Status& reason) const;
  void TryAnother(api::Method method, const Status& reason);

  io::Loop& loop_;
  io::Transport& transport_;
  const std::vector<api::Url> others_;
  replica::MemberStart start_;
  process::HostLookup look_up_;  // null once it was used
  Rng rng_;
  Done done_;
  BeforeReplace before_replace_;
  std::size_t asked_ = 0;  // of the others
  std::unique_ptr<PeerRequest> asking_;
  std::set<std::string> logged_;  // reasons for waiting, which are repeated after forget_at_
  Time forget_at_ = 0;
  io::Timer timer_{loop_};
};

}  // namespace coppice::voter
