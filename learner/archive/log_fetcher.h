#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/io/timer.h"
#include "common/links/link.h"
#include "common/node/store_tier.h"
#include "common/replica/lineage.h"

namespace coppice::learner {

// LogFetcher fetches entries that the store already has, from the learner's upstreams or the
// voters. It has its own connections, so the learner's log tail does not wait for it. It dials all
// those nodes, and subscribes at one at a time. It fails early if each of them lacks the entries or
// refuses this node, as one of another history does. Thread: the core loop's.
class LogFetcher final : private links::Link::Observer {
 public:
  static constexpr Micros kGivesUpAfter = 15 * kSecond;  // without an entry

  struct Wanted {
    replica::LogPosition after;
    replica::LogPosition last;
    std::size_t bytes_max = 0;
  };
  // It may destroy the fetcher.
  using Done = std::function<void(StatusOr<std::vector<EntryPtr>> entries)>;

  // `tier` has started, and outlives it. Calls `done` once, unless it is destroyed first.
  LogFetcher(node::StoreTier& tier, const Wanted& wanted, Done done);

 private:
  void OnUp(links::Link& /*link*/, io::Connection& /*connection*/) override {}
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnDown(links::Link& link, const Status& reason) override;
  void OnFailed(links::Link& link, const Status& reason) override;

  void Dial(const std::string& address);
  void Subscribe(links::Link& link);
  void Take(const std::vector<EntryPtr>& entries);
  void RuleOut(links::Link& link);
  void End(const Status& status);
  void EndAt(Time time, const Status& status);

  node::StoreTier& tier_;
  io::Loop& loop_ = tier_.runtime().core();
  const Wanted wanted_;
  Done done_;
  std::map<std::string, std::unique_ptr<links::Link>> links_;  // by address; tag 1: ruled out
  const links::Link* source_ = nullptr;                        // of the newest subscription
  Time source_heard_ = 0;
  replica::LogPosition reached_ = wanted_.after;
  std::vector<EntryPtr> entries_;
  std::size_t bytes_ = 0;
  bool ended_ = false;
  io::Timer timer_{loop_};  // calls `done_`
};

}  // namespace coppice::learner
