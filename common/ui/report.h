#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/registry/registration.h"
#include "common/ui/figures.h"
#include "common/ui/node_view.h"
#include "common/ui/top.h"

namespace coppice::ui {

// The cluster's nodes as one process knows them. That process is among them.
struct Roster {
  std::uint64_t cluster_id = 0;
  NodeId self;
  std::vector<replica::Registration> nodes;

  void AddIfMissing(replica::Registration node);
};

// Report holds the latest news of each node, and makes the ClusterReport of them
// (docs/reference/status-page.md). Pure. Thread: one loop's.
class Report {
 public:
  static constexpr std::size_t kNodesMax = 1000;
  // News older than this are not shown.
  static constexpr Micros kFreshFor = 3 * kSecond;

  // Forgets the nodes that have left. Of more than kNodesMax, learners are left out first.
  void SetRoster(Time now, Roster roster);
  // Sorted: voters, proxies, learners, and each by name.
  const Roster& roster() const { return roster_; }

  // After a pause in polling: a node that was not asked has not failed to answer.
  void Resume(Time now);
  // After a stall of this process, which says nothing about any other.
  void Forget(Time now);

  // What this process has applied by now. For a proxy: what it knows a voter to have applied.
  void SetApplied(Index applied) { applied_ = applied; }

  // These ignore nodes that are not in the roster.
  // `round_trip` is that of the network to the node; 0: unknown.
  void OnAsked(Time now, NodeId id, Micros round_trip);
  void OnFigures(Time now, Figures figures);
  void OnConnecting(Time now, NodeId id);
  void OnUnreachable(NodeId id, std::string reason);
  void OnSkipped(NodeId id);  // there is no way to ask it

  // Whether the node has answered lately, or has not had the time to.
  bool Responsive(Time now, NodeId id) const;
  bool Connecting(Time now, NodeId id) const;  // the second of these
  ClusterReport Build(Time now) const;         // without its round
  // In the order of the roster. They are valid until the report changes.
  std::vector<NodeView> Views(Time now) const;
  ClusterUsage SumUsage(Time now) const;

 private:
  struct Question {
    Time at = 0;
    Micros round_trip = 0;
    Index newest;  // NewestApplied then
  };
  struct News {
    std::optional<Question> asked;  // the oldest that is not answered
    Index newest;                   // NewestApplied when `figures` were sampled, or less
    Time heard_at = 0;              // or when the wait for it began
    std::optional<Figures> figures;
    bool skipped = false;
    std::string error;
  };

  News* Find(NodeId id);
  static Contact ContactOf(Time now, const News& news);
  Index NewestApplied(Time now) const;
  Index NewestWhenSampled(Time now, const Question& asked) const;
  std::uint64_t LagOf(Time now, NodeId id, const Figures& figures, Index newest) const;
  NodeReport Describe(Time now, const NodeView& view, const replica::Registration& node) const;

  Roster roster_;
  std::size_t omitted_ = 0;
  Index applied_;
  std::map<NodeId, News> news_;  // of each node in the roster
};

}  // namespace coppice::ui
