#include "common/ui/capacity.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/ui/problems.h"

namespace coppice::ui {
namespace {

// In percent. Proxies leave 20% of a follower's time free, and 50% of the leader's (ADR 0018).
constexpr double kTierSaturated = 80;
constexpr double kVotersSaturated = 75;
constexpr double kSaturatedWithHelp = 70;
constexpr double kSaturatedWithQueue = 45;
constexpr double kNodeSaturated = 90;
constexpr double kHelpShareMin = 0.1;     // of all reads
constexpr double kQueuedShareMin = 0.05;  // of the proxies' reads

// Group commit keeps the leader and the disks busy at almost any rate, because batches only shrink.
// Their busy time counts in full from these sizes, in entries per sync, and this length of a sync.
constexpr double kFullCpuBatch = 32;
constexpr double kFullDiskBatch = 8;
constexpr double kSlowSyncUs = 10'000;
// With large batches or values, apply is at least half of a node's work on writes.
constexpr double kWorkPerApply = 2;

using Tier = std::vector<const NodeView*>;
using Measure = double (*)(const NodeView& node);

double Real(std::uint64_t number) {
  return static_cast<double>(number);
}

double Ratio(std::uint64_t part, std::uint64_t whole) {
  return whole == 0 ? 0 : Real(part) / Real(whole);
}

double BatchFill(const NodeLoad& load, double full) {
  return std::min(Ratio(load.entries, load.syncs) / full, 1.0);
}

// A proxy moves clients off a saturated loop, so its idle loops are capacity.
double ProxyUse(const NodeView& node) {
  return Real(node.figures->load->mean);
}

double ThreadUse(const NodeView& node) {
  const NodeLoad& load = *node.figures->load;
  return Real(std::max({load.mean, load.busiest, load.core, load.apply}));
}

// Whether a voter's or learner's time goes into work that another learner could take over.
bool MostlyReads(const NodeView& node) {
  const Figures& figures = *node.figures;
  const NodeLoad& load = *figures.load;
  if (load.reads == 0 && figures.watchers == 0 && figures.subscriptions == 0) return false;
  if (load.core > load.busiest) return false;
  // Lists and watches are few but costly. They show as busy time that apply does not explain.
  const double apply = Ratio(load.apply, load.busiest);
  if (figures.state->leader == node.id) return load.reads >= 2 * load.entries || apply < 0.04;
  if (load.core > 0) return Real(load.core) < kTierSaturated;
  return apply < (2 * load.reads >= load.entries ? 0.5 : 0.25);
}

double ReadUse(const NodeView& node) {
  return MostlyReads(node) ? Real(node.figures->load->busiest) : 0;
}

// A learner that applies small batches is busy too, but spends little of that time in apply.
double ApplyUse(const NodeView& node) {
  return MostlyReads(node)
             ? 0
             : std::min(ThreadUse(node), kWorkPerApply * Real(node.figures->load->apply));
}

double LeaderUse(const NodeView& node) {
  const NodeLoad& load = *node.figures->load;
  const double writing = MostlyReads(node) ? Real(load.core) : ThreadUse(node);
  const double applying = load.core > 0 ? Real(std::max(load.core, load.apply)) : ThreadUse(node);
  return std::max(writing * BatchFill(load, kFullCpuBatch),
                  std::min(applying, kWorkPerApply * Real(load.apply)));
}

double DiskUse(const NodeView& node) {
  const NodeLoad& load = *node.figures->load;
  const double slowness = std::min(Ratio(load.sync_us, load.syncs) / kSlowSyncUs, 1.0);
  return Real(load.sync) * BatchFill(load, kFullDiskBatch) * slowness;
}

// Resident memory would follow the caches (ADR 0042).
double MemoryUse(const NodeView& node) {
  return 100 * Ratio(node.figures->memory_needed_bytes, node.figures->memory_limit_bytes);
}

std::optional<double> MeanOf(const Tier& tier, Measure measure) {
  if (tier.empty()) return std::nullopt;
  double sum = 0;
  for (const NodeView* node : tier) sum += measure(*node);
  return sum / Real(tier.size());
}

struct Peak {
  std::optional<double> use;  // empty for an empty tier
  std::string_view name;
};

Peak PeakOf(const Tier& tier, Measure measure) {
  Peak peak;
  for (const NodeView* node : tier) {
    if (measure(*node) > peak.use) peak = {measure(*node), node->name};
  }
  return peak;
}

Verdict Limited(Resource resource, std::string_view by, double busy, std::string_view advice) {
  return {resource, fmt::format("Limited by {} ({:.0f}% busy): {}.", by, busy, advice)};
}

class CapacityFinder {
 public:
  explicit CapacityFinder(NodeViews nodes)
      : leader_id_(FindLeader(nodes)), quorum_(static_cast<std::size_t>(QuorumOf(nodes).needed)) {
    for (const NodeView& node : nodes) {
      if (node.figures != nullptr) Classify(node);
    }
  }

  Capacity Find() const {
    Capacity capacity{
        {MeanOf(proxies_, ProxyUse), MeanOf(readers(), has_learners_ ? ThreadUse : ReadUse),
         MeanOf(leader_, LeaderUse), QuorumDiskUse(), PeakOf(stores_, MemoryUse).use},
        !has_learners_,
        std::nullopt};
    if (leader_id_ == NodeId()) return capacity;
    // The first one wins. Limits that more nodes cannot lift precede the advice to add one.
    for (const auto& verdict :
         {Memory(100), Leader(kNodeSaturated), Applying(), BusierTier(), Leader(kTierSaturated),
          Disks(), HotNode(), Memory(kNodeSaturated)}) {
      if (!capacity.verdict) capacity.verdict = verdict;
    }
    return capacity;
  }

 private:
  void Classify(const NodeView& node) {
    const Figures& figures = *node.figures;
    const bool leads = node.id == leader_id_;
    if (figures.memory_needed_bytes > 0) stores_.push_back(&node);
    if (node.voter() && figures.nonvoter == 0) voters_.push_back(&node);
    // A node that is catching up is busy but takes no load. Without a leader, no node is ready.
    const bool in_service = figures.state->ready || leader_id_ == NodeId();
    if (!in_service || figures.state->draining) return;
    has_learners_ = has_learners_ || node.role == NodeRole::kLearner;
    has_followers_ = has_followers_ || (node.voter() && !leads);
    if (!figures.load) return;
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
      uses.push_back(voter->figures->load ? std::optional(DiskUse(*voter)) : std::nullopt);
    }
    if (uses.empty()) return std::nullopt;
    std::sort(uses.begin(), uses.end());
    return std::max(uses[std::min(quorum_, uses.size()) - 1], MeanOf(leader_, DiskUse));
  }

  std::optional<Verdict> Memory(double threshold) const {
    const Peak peak = PeakOf(stores_, MemoryUse);
    if (peak.use < threshold) return std::nullopt;
    return Verdict{
        kMemory,
        fmt::format("Limited by memory ({} needs {:.0f}% of its limit): raise --memory-limit, or "
                    "delete keys and compact. More nodes would not help.",
                    peak.name, *peak.use)};
  }

  std::optional<Verdict> Leader(double threshold) const {
    const double use = MeanOf(leader_, LeaderUse).value_or(0);
    if (use < threshold) return std::nullopt;
    return Limited(
        kLeader, "the leader's CPU", use,
        "give the voters faster CPUs, or write less. More voters or learners would not help");
  }

  std::optional<Verdict> Applying() const {
    const Peak peak = PeakOf(learners_, ApplyUse);
    if (peak.use < kNodeSaturated) return std::nullopt;
    return Limited(kLearners, fmt::format("applying writes at {}", peak.name), *peak.use,
                   "give the learners faster CPUs, or write less. More nodes would not help");
  }

  // Proxies hold saturated learners near 80%, by sending the excess to the voters.
  bool VotersHelp() const {
    std::uint64_t reads = 0;
    std::uint64_t at_voters = 0;
    for (const NodeView* node : serving_) {
      reads += node->figures->load->reads;
      if (node->voter()) at_voters += node->figures->load->reads;
    }
    return Ratio(at_voters, reads) >= kHelpShareMin;
  }

  bool ReadsQueue() const {
    std::uint64_t reads = 0;
    std::uint64_t queued = 0;
    for (const NodeView* proxy : proxies_) {
      reads += proxy->figures->load->reads;
      queued += proxy->figures->load->queued_reads;
    }
    return Ratio(queued, reads) >= kQueuedShareMin;
  }

  std::optional<Verdict> BusierTier() const {
    const double proxies = MeanOf(proxies_, ProxyUse).value_or(0);
    const double reads = MeanOf(readers(), ReadUse).value_or(0);
    if (proxies >= std::max(kTierSaturated, reads))
      return Limited(kProxies, "the proxies", proxies, "add a proxy");
    if (has_learners_) {
      if (reads < (VotersHelp() ? kSaturatedWithHelp : kTierSaturated)) return std::nullopt;
      return Limited(kLearners, "the learners", reads, "add a learner");
    }
    if (reads < (ReadsQueue() ? kSaturatedWithQueue : kVotersSaturated)) return std::nullopt;
    return Limited(kLearners, "reads at the voters", reads, "add a learner");
  }

  std::optional<Verdict> Disks() const {
    const double use = QuorumDiskUse().value_or(0);
    if (use < kTierSaturated) return std::nullopt;
    return Limited(kDisks, "the voters' disks", use,
                   "put their logs on faster disks. More nodes would not help");
  }

  std::optional<Verdict> HotNode() const {
    if (const Peak peak = PeakOf(proxies_, ProxyUse); peak.use >= kNodeSaturated) {
      return Limited(kProxies, fmt::format("{} alone", peak.name), *peak.use,
                     "spread its clients over the proxies. More nodes would not help");
    }
    if (const Peak peak = PeakOf(proxies_, ThreadUse); peak.use >= kNodeSaturated) {
      return Limited(kProxies, fmt::format("one thread of {}", peak.name), *peak.use,
                     "spread the load over more connections or proxies");
    }
    const Peak peak = PeakOf(serving_, ReadUse);
    if (peak.use < kNodeSaturated) return std::nullopt;
    return Limited(kLearners, fmt::format("reads at {} alone", peak.name), *peak.use,
                   "spread its clients over the other nodes. More learners would not help");
  }

  const NodeId leader_id_;
  const std::size_t quorum_;
  bool has_learners_ = false;  // in service, including those of older releases
  bool has_followers_ = false;
  Tier stores_;  // that report the memory that they need
  Tier voters_;  // that answer
  // These are in service and report their load.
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
