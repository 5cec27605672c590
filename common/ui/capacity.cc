#include "common/ui/capacity.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/ui/node_use.h"
#include "common/ui/problems.h"

namespace coppice::ui {
namespace {

// In percent. Proxies leave 20% of a follower's time free, and 50% of the leader's (ADR 0018).
constexpr double kTierSaturated = 80;
constexpr double kVotersSaturated = 75;
constexpr double kSaturatedWithHelp = 70;
constexpr double kSaturatedWithQueue = 45;
constexpr double kNodeSaturated = 90;
constexpr double kStarvedWait = 25;
constexpr double kHelpShareMin = 0.1;     // of all reads
constexpr double kQueuedShareMin = 0.05;  // of the proxies' reads
// About half a second of one CPU, with RSA-2048 and with bcrypt's default cost.
constexpr double kHandshakesBacklog = 250;
constexpr double kLoginsBacklog = 10;
constexpr std::size_t kNamedNodesMax = 4;

using Tier = std::vector<const NodeView*>;
using Measure = double (*)(const NodeView& node);

std::optional<double> MeanOf(const Tier& tier, Measure measure) {
  if (tier.empty()) return std::nullopt;
  double sum = 0;
  for (const NodeView* node : tier) sum += measure(*node);
  return sum / static_cast<double>(tier.size());
}

struct Peak {
  std::optional<double> use;  // empty for an empty tier
  const NodeView* node = nullptr;
};

Peak PeakOf(const Tier& tier, Measure measure) {
  Peak peak;
  for (const NodeView* node : tier) {
    if (measure(*node) > peak.use) peak = {measure(*node), node};
  }
  return peak;
}

// The nodes at or above `threshold`.
Tier Reaching(Tier tier, Measure measure, double threshold) {
  std::erase_if(tier, [&](const NodeView* node) { return measure(*node) < threshold; });
  return tier;
}

// "l1", "l1 and l2", or "l1, l2, l3, l4 and 5 more".
std::string ListNodes(const Tier& tier) {
  std::string list;
  for (std::size_t i = 0; i < tier.size(); ++i) {
    if (i == kNamedNodesMax) return fmt::format("{} and {} more", list, tier.size() - i);
    if (i > 0) list += i + 1 == tier.size() ? " and " : ", ";
    list += tier[i]->name;
  }
  return list;
}

double UnevenLoopUse(const NodeView& node) {
  return HasIdleLoops(node) ? BusiestLoopUse(node) : 0;
}

// Limit is what one rule finds.
struct Limit {
  Resource resource;
  std::string by;
  std::string evidence;
  std::string advice;
  Tier busy_nodes{};  // whose threads are the limit
};

std::string PercentBusy(double use, std::string_view stage = "") {
  if (stage.empty()) return fmt::format("{:.0f}% busy", use);
  return fmt::format("{:.0f}% busy in the {} stage", use, stage);
}

std::optional<Limit> Applying(Resource resource, const Tier& tier, std::string_view tier_name) {
  const Tier full = Reaching(tier, ApplyUse, kNodeSaturated);
  if (full.empty()) return std::nullopt;
  const Peak peak = PeakOf(full, ApplyUse);
  return Limit{
      resource, "applying writes at " + ListNodes(full),
      PercentBusy(*peak.use, LimitingStage(*peak.node)),
      fmt::format("give the {} faster CPUs, or write less. More nodes would not help", tier_name),
      full};
}

// A connection stays on one I/O loop.
std::optional<Limit> HotLoops(Resource resource, const Tier& tier, double threshold) {
  const Tier hot = Reaching(tier, UnevenLoopUse, threshold);
  if (hot.empty()) return std::nullopt;
  return Limit{resource, "one thread of " + ListNodes(hot),
               PercentBusy(*MeanOf(hot, BusiestLoopUse)),
               "spread the load over more connections. Other threads have capacity", hot};
}

std::optional<Limit> HotProxies(const Tier& proxies) {
  if (const Tier hot = Reaching(proxies, MeanLoopUse, kNodeSaturated); !hot.empty()) {
    const bool one = hot.size() == 1;
    return Limit{kProxies, ListNodes(hot) + (one ? " alone" : ""),
                 PercentBusy(*MeanOf(hot, MeanLoopUse)),
                 fmt::format("spread {} clients over the proxies. More nodes would not help",
                             one ? "its" : "their"),
                 hot};
  }
  const Tier hot = Reaching(proxies, BusiestLoopUse, kNodeSaturated);
  if (hot.empty()) return std::nullopt;
  return Limit{kProxies, "one thread of " + ListNodes(hot),
               PercentBusy(*MeanOf(hot, BusiestLoopUse)),
               "spread the load over more connections or proxies", hot};
}

std::optional<Limit> HotReaders(const Tier& tier) {
  const Tier hot = Reaching(tier, ReadUse, kNodeSaturated);
  if (hot.empty()) return std::nullopt;
  const bool one = hot.size() == 1;
  return Limit{kLearners, "reads at " + ListNodes(hot) + (one ? " alone" : ""),
               PercentBusy(*MeanOf(hot, ReadUse)),
               fmt::format("spread {} clients over the other nodes. More learners would not help",
                           one ? "its" : "their"),
               hot};
}

double HandshakesWaiting(const NodeView& node) {
  return static_cast<double>(node.figures->handshakes_waiting());
}

double LoginsWaiting(const NodeView& node) {
  return static_cast<double>(node.figures->logins_waiting());
}

std::optional<Limit> Backlog(const Tier& tier, Measure waiting, double threshold,
                             std::string_view of, std::string_view remedy) {
  const Tier behind = Reaching(tier, waiting, threshold);
  if (behind.empty()) return std::nullopt;
  return Limit{
      behind.front()->role == NodeRole::kProxy ? kProxies : kLearners,
      fmt::format("{} at {}", of, ListNodes(behind)),
      fmt::format("{:.0f} waiting", *MeanOf(behind, waiting) * static_cast<double>(behind.size())),
      fmt::format("clients are arriving together. If it lasts, add CPUs, or {}", remedy)};
}

class CapacityFinder {
 public:
  explicit CapacityFinder(NodeViews nodes)
      : leader_id_(FindLeader(nodes)), quorum_(static_cast<std::size_t>(QuorumOf(nodes).needed())) {
    for (const NodeView& node : nodes) {
      if (node.figures != nullptr) Classify(node);
    }
  }

  Capacity Find() const {
    Capacity capacity{
        {MeanOf(proxies_, MeanLoopUse), MeanOf(readers(), has_learners_ ? ThreadUse : ReadUse),
         MeanOf(leader_, LeaderUse), QuorumDiskUse(), PeakOf(stores_, MemoryUse).use},
        !has_learners_,
        std::nullopt};
    if (leader_id_ == NodeId()) return capacity;
    // The first one wins. Limits that more nodes cannot lift precede the advice to add one.
    for (const auto& found :
         {Memory(100),
          Backlog(measured_, HandshakesWaiting, kHandshakesBacklog, "TLS handshakes",
                  "use ECDSA certificates"),
          Backlog(measured_, LoginsWaiting, kLoginsBacklog, "logins",
                  "identify clients by certificate"),
          Leader(kNodeSaturated), Applying(kLearners, learners_, "learners"), BusierTier(),
          Leader(kTierSaturated), Disks(), Applying(kLeader, followers_, "voters"),
          HotProxies(proxies_), HotLoops(kLeader, leader_, kNodeSaturated),
          HotLoops(kLearners, serving_, kNodeSaturated), HotReaders(serving_),
          Memory(kNodeSaturated)}) {
      if (!found) continue;
      const Limit limit = Starvation(*found).value_or(*found);
      capacity.verdict = {limit.resource, fmt::format("Limited by {} ({}): {}.", limit.by,
                                                      limit.evidence, limit.advice)};
      break;
    }
    return capacity;
  }

 private:
  void Classify(const NodeView& node) {
    const Figures& figures = *node.figures;
    const bool leads = node.id == leader_id_;
    if (figures.memory_needed_bytes() > 0) stores_.push_back(&node);
    if (node.voter() && figures.nonvoter() == 0) voters_.push_back(&node);
    // A node that is catching up is busy but takes no load. Without a leader, no node is ready.
    const bool in_service =
        figures.state().ready() || figures.state().slow() || leader_id_ == NodeId();
    if (!in_service || figures.state().draining()) return;
    has_learners_ = has_learners_ || node.role == NodeRole::kLearner;
    has_followers_ = has_followers_ || (node.voter() && !leads);
    if (!figures.has_load()) return;
    measured_.push_back(&node);
    if (node.role == NodeRole::kProxy) return proxies_.push_back(&node);
    serving_.push_back(&node);
    if (!node.voter()) return learners_.push_back(&node);
    (leads ? leader_ : followers_).push_back(&node);
  }

  // The tier that proxies prefer for reads.
  const Tier& readers() const {
    if (has_learners_) return learners_;
    return has_followers_ ? followers_ : leader_;
  }

  // A commit waits for the leader's disk, and for the fastest majority.
  std::optional<double> QuorumDiskUse() const {
    std::vector<std::optional<double>> uses;
    for (const NodeView* voter : voters_) {
      uses.push_back(voter->figures->has_load() ? std::optional(DiskUse(*voter)) : std::nullopt);
    }
    if (uses.empty()) return std::nullopt;
    std::sort(uses.begin(), uses.end());
    return std::max(uses[std::min(quorum_, uses.size()) - 1], MeanOf(leader_, DiskUse));
  }

  std::optional<Limit> Memory(double threshold) const {
    const Peak peak = PeakOf(stores_, MemoryUse);
    if (peak.use < threshold) return std::nullopt;
    return Limit{kMemory, "memory",
                 fmt::format("{} needs {:.0f}% of its limit", peak.node->name, *peak.use),
                 "raise --memory-limit, or delete keys and compact. More nodes would not help"};
  }

  std::optional<Limit> Leader(double threshold) const {
    const Peak peak = PeakOf(leader_, LeaderUse);
    if (peak.use < threshold) return std::nullopt;
    return Limit{
        kLeader, "the leader's CPU", PercentBusy(*peak.use, LimitingStage(*peak.node)),
        "give the voters faster CPUs, or write less. More voters or learners would not help",
        leader_};
  }

  // Proxies hold saturated learners near 80%, by sending the excess to the voters.
  bool VotersHelp() const {
    std::uint64_t reads = 0;
    std::uint64_t at_voters = 0;
    for (const NodeView* node : serving_) {
      reads += node->figures->load().reads();
      if (node->voter()) at_voters += node->figures->load().reads();
    }
    return Ratio(at_voters, reads) >= kHelpShareMin;
  }

  bool ReadsQueue() const {
    std::uint64_t reads = 0;
    std::uint64_t queued = 0;
    for (const NodeView* proxy : proxies_) {
      reads += proxy->figures->load().reads();
      queued += proxy->figures->load().queued_reads();
    }
    return Ratio(queued, reads) >= kQueuedShareMin;
  }

  double ReadThreshold() const {
    if (has_learners_) return VotersHelp() ? kSaturatedWithHelp : kTierSaturated;
    return ReadsQueue() ? kSaturatedWithQueue : kVotersSaturated;
  }

  // A proxy moves clients off a saturated loop, so its idle loops are capacity.
  std::optional<Limit> BusierTier() const {
    const double proxies = MeanOf(proxies_, MeanLoopUse).value_or(0);
    const double reads = MeanOf(readers(), ReadUse).value_or(0);
    if (proxies >= std::max(kTierSaturated, reads))
      return Limit{kProxies, "the proxies", PercentBusy(proxies), "add a proxy", proxies_};
    if (reads < ReadThreshold()) return std::nullopt;
    if (auto limit = HotLoops(kLearners, readers(), ReadThreshold())) return limit;
    return Limit{kLearners, has_learners_ ? "the learners" : "reads at the voters",
                 PercentBusy(reads), "add a learner", readers()};
  }

  std::optional<Limit> Disks() const {
    const double use = QuorumDiskUse().value_or(0);
    if (use < kTierSaturated) return std::nullopt;
    return Limit{kDisks, "the voters' disks", PercentBusy(use),
                 "put their logs on faster disks. More nodes would not help"};
  }

  // Waiting for a CPU counts as busy time, so it can be the cause of `limit`. Other nodes that wait
  // are named too, after those at the limit.
  std::optional<Limit> Starvation(const Limit& limit) const {
    if (MeanOf(limit.busy_nodes, CpuWait) < kStarvedWait) return std::nullopt;
    Tier starved = Reaching(limit.busy_nodes, CpuWait, kStarvedWait);
    for (const NodeView* node : Reaching(measured_, CpuWait, kStarvedWait)) {
      if (std::ranges::find(starved, node) == starved.end()) starved.push_back(node);
    }
    return Limit{limit.resource, "CPU contention at " + ListNodes(starved),
                 fmt::format("waiting for a CPU {:.0f}% of the time", *MeanOf(starved, CpuWait)),
                 "give each node CPUs that no other process uses. More nodes on the same CPUs "
                 "would not help"};
  }

  const NodeId leader_id_;
  const std::size_t quorum_;
  bool has_learners_ = false;  // in service
  bool has_followers_ = false;
  Tier stores_;  // that report the memory that they need
  Tier voters_;  // that answer
  // These are in service and report their load.
  Tier measured_;  // all of them
  Tier proxies_;
  Tier learners_;
  Tier followers_;
  Tier leader_;
  Tier serving_;  // all but the proxies
};

}  // namespace

Capacity FindCapacity(NodeViews nodes) {
  return CapacityFinder(nodes).Find();
}

}  // namespace coppice::ui
