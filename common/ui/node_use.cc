#include "common/ui/node_use.h"

#include <algorithm>

namespace coppice::ui {
namespace {

constexpr double kStageSaturated = 80;
// From this use of its own CPUs or quota on, a node's threads wait for each other.
constexpr std::uint64_t kOwnCpusSaturated = 75;
// Of the mean to the busiest loop. Two full loops of three are below it.
constexpr double kEvenLoopsRatio = 0.7;

// Group commit keeps the leader and the disks busy at almost any rate, because batches only shrink.
// Their busy time counts in full from these sizes, in entries per sync, and this length of a sync.
constexpr double kFullCpuBatch = 32;
constexpr double kFullDiskBatch = 8;
constexpr double kSlowSyncUs = 10'000;

double Real(std::uint64_t number) {
  return static_cast<double>(number);
}

double BatchFill(const NodeLoad& load, double full) {
  return std::min(Ratio(load.entries(), load.syncs()) / full, 1.0);
}

double StageUse(const NodeLoad& load) {
  return Real((load.*BusiestWriteStage(load).busy)());
}

// One busy I/O loop does not count, because more connections would relieve it.
double WritePathUse(const NodeLoad& load) {
  return std::max(Real(load.mean()), StageUse(load));
}

// The most busy time that the store's work explains. The rest shrinks as batches grow.
double ExplainedByApply(const NodeLoad& load) {
  return Real(kWorkPerApply * (load.apply() + load.engine()));
}

// Whether a voter's or learner's time goes into work that another learner could take over.
bool MostlyReads(const NodeView& node) {
  const Figures& figures = *node.figures;
  const NodeLoad& load = figures.load();
  if (load.reads() == 0 && figures.watchers() == 0 && figures.subscriptions() == 0) return false;
  if (StageUse(load) > Real(load.busiest())) return false;
  // Several write stages can fill the CPUs, although none of them is saturated.
  if (load.core() > 0 && load.cpu() >= load.busiest() && 2 * load.serving() < load.cpu())
    return false;
  // Lists and watches are few but costly. They show as busy time that apply does not explain.
  const double apply = Ratio(load.apply(), load.busiest());
  if (figures.state().leader() == node.id.value())
    return load.reads() >= 2 * load.entries() || apply < 0.04;
  if (load.core() > 0) return StageUse(load) < kStageSaturated;
  return apply < (2 * load.reads() >= load.entries() ? 0.5 : 0.25);
}

}  // namespace

double Ratio(std::uint64_t part, std::uint64_t whole) {
  return whole == 0 ? 0 : Real(part) / Real(whole);
}

double MeanLoopUse(const NodeView& node) {
  return Real(node.figures->load().mean());
}

double BusiestLoopUse(const NodeView& node) {
  return Real(node.figures->load().busiest());
}

double ThreadUse(const NodeView& node) {
  return std::max(BusiestLoopUse(node), WritePathUse(node.figures->load()));
}

double ReadUse(const NodeView& node) {
  return MostlyReads(node) ? BusiestLoopUse(node) : 0;
}

// A node that applies small batches is busy too, but spends little of that time in apply. Its
// sends grow with the learners that follow it, so apply does not bound them.
double ApplyUse(const NodeView& node) {
  const NodeLoad& load = node.figures->load();
  const double writing = MostlyReads(node) ? StageUse(load) : WritePathUse(load);
  return std::max(std::min(writing, ExplainedByApply(load)), Real(load.send()));
}

double LeaderUse(const NodeView& node) {
  const NodeLoad& load = node.figures->load();
  const double writing = MostlyReads(node) ? StageUse(load) : WritePathUse(load);
  const double applying = load.core() > 0 ? StageUse(load) : WritePathUse(load);
  return std::max(writing * BatchFill(load, kFullCpuBatch),
                  std::min(applying, ExplainedByApply(load)));
}

double DiskUse(const NodeView& node) {
  const NodeLoad& load = node.figures->load();
  const double slowness = std::min(Ratio(load.sync_us(), load.syncs()) / kSlowSyncUs, 1.0);
  return Real(load.sync()) * BatchFill(load, kFullDiskBatch) * slowness;
}

// Resident memory would follow the caches (ADR 0042).
double MemoryUse(const NodeView& node) {
  return 100 * Ratio(node.figures->memory_needed_bytes(), node.figures->memory_limit_bytes());
}

double CpuWait(const NodeView& node) {
  const NodeLoad& load = node.figures->load();
  return load.cpu() < kOwnCpusSaturated ? Real(load.cpu_wait()) : 0;
}

bool HasIdleLoops(const NodeView& node) {
  return MeanLoopUse(node) < kEvenLoopsRatio * BusiestLoopUse(node);
}

std::string_view LimitingStage(const NodeView& node) {
  const NodeLoad& load = node.figures->load();
  return StageUse(load) > Real(load.mean()) ? BusiestWriteStage(load).name : "";
}

}  // namespace coppice::ui
