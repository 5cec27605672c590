#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/io/transport/transport.h"
#include "common/links/link.h"
#include "common/ui/report.h"

namespace coppice::ui {

// StopNotice tells each voter that this learner or proxy is stopping cleanly, so that the status
// page does not report it as lost. The notice is a request for figures, and their arrival
// acknowledges it. Thread: its loop's.
class StopNotice final : private links::Link::Observer {
 public:
  static constexpr Micros kTimeout = 500 * kMillisecond;

  // Calls `done` on a later turn, once each voter has answered or failed, or after kTimeout.
  StopNotice(io::Loop& loop, io::Transport& transport, const Roster& roster,
             std::function<void()> done);

 private:
  void OnUp(links::Link& link, io::Connection& connection) override;
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnDown(links::Link& link, const Status& /*reason*/) override { Settle(link); }
  void OnFailed(links::Link& link, const Status& /*reason*/) override { Settle(link); }

  void Settle(const links::Link& link);
  void FinishAfter(Micros delay);

  io::Loop& loop_;
  const std::function<void()> done_;
  std::vector<std::unique_ptr<links::Link>> links_;
  std::set<std::uint64_t> awaited_;  // IDs of voters
  io::Timer timer_{loop_};
};

}  // namespace coppice::ui
