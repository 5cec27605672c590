#include "common/node/core/apply_stage.h"

#include <optional>

#include "common/base/failpoint.h"
#include "common/node/tracing/node_tracing.h"

namespace coppice::node {

// A Job applies one batch of the oldest slice. There is a job for each unfinished slice.
struct ApplyStage::Job {
  std::optional<Slice> added;
  std::optional<Result> result;  // none if the worker has halted
  bool unfinished = false;       // that slice needs another job
};

ApplyStage::ApplyStage(io::Turns& turns, process::Host& host, state::Machine& machine,
                       const Options& options, std::function<void()> upkeep)
    : turns_(turns),
      clock_(host.clock()),
      machine_(machine),
      options_(options),
      upkeep_(std::move(upkeep)),
      worker_(host.MakeWorker(turns.loop(), "apply", process::Host::Urgency::kAllWait)) {
  if (options.pipeline_entries == 0) return;
  engine_worker_ = host.MakeWorker(turns.loop(), "engine", process::Host::Urgency::kAllWait);
}

void ApplyStage::Stop() {
  worker_.reset();
  engine_worker_.reset();
}

void ApplyStage::RefreshFloor(Index floor) {
  if (options_.floor == nullptr) return;
  worker_->Run([file = options_.floor, floor] { file->Refresh(floor); }, [] {});
}

void ApplyStage::HandOver(const Slice& slice) {
  if (!busy()) {
    queue_.clear();
    halted_ = false;
  }
  ++slices_;
  auto job = std::make_shared<Job>();
  job->added = slice;
  Schedule(job);
}

void ApplyStage::Schedule(const std::shared_ptr<Job>& job) {
  const auto work = [this, job] { Work(*job); };
  worker_->Run(work, [this, job] {
    if (job->result) results_.push_back(*std::move(job->result));
    if (job->unfinished) {
      Schedule(std::make_shared<Job>());
    } else {
      --slices_;
    }
    turns_.Now();
  });
}

// On the worker's thread.
void ApplyStage::Work(Job& job) {
  if (halted_) return;
  if (job.added) queue_.push_back(*job.added);
  Slice& slice = queue_.front();
  mvcc::ApplyInput& input = slice.input;
  Result& result = job.result.emplace();
  const bool is_long = std::exchange(slice.is_long, false);
  input.write_behind = engine_worker_ != nullptr && !input.flush_rules;
  if (!is_long) result = ApplyShort(input);
  if (is_long || result.out.store.too_long) {
    result = ApplyLong(input, std::exchange(slice.floor, {}));
  }
  if (!result.status.ok()) return Halt();
  if (input.write_behind) {
    // The next apply or flush reports an error.
    engine_worker_->Run([this] { (void)machine_.store().engine()->Drain(); }, [] {});
  }
  input.entries =
      input.entries.subspan(result.out.store.applied + 1 - input.entries.front()->index());
  job.unfinished = !input.entries.empty();
  if (!job.unfinished) queue_.pop_front();
  upkeep_();
}

ApplyStage::Result ApplyStage::ApplyShort(mvcc::ApplyInput input) {
  input.keys_max = options_.keys_max;
  input.may_wait = false;
  return Write(input);
}

ApplyStage::Result ApplyStage::ApplyLong(const mvcc::ApplyInput& input,
                                         process::ServedMark::Position floor) {
  const Time began = clock_.Now();
  Result result;
  if (floor.index != Index(0)) {
    floor_ = floor;
    RaiseMark(floor);
    result.status = options_.floor->Save(floor.index);
  }
  if (!result.status.ok()) return result;
  result = Write(input);
  result.floor = floor.index;
  result.out.store.worker_us = clock_.Now() - began;
  return result;
}

void ApplyStage::RaiseMark(process::ServedMark::Position position) {
  if (options_.mark != nullptr)
    options_.mark->Set(position.index < floor_.index ? floor_ : position);
}

ApplyStage::Result ApplyStage::Write(const mvcc::ApplyInput& input) {
  failpoint::Pass("apply.before");
  const Time began = clock_.Now();
  const Entry& last = *input.entries.back();
  RaiseMark({last.index(), last.term()});
  Result result;
  result.flush_rules = input.flush_rules;
  result.status = machine_.Apply(input, result.out);
  const Time ended = clock_.Now();
  busy_us_.Add(static_cast<std::uint64_t>(ended - began));
  if (!result.status.ok() || result.out.store.too_long) return result;
  if (options_.tracing != nullptr) {
    options_.tracing->writes.Record(
        WriteTimeline::Stage::kApply,
        {input.entries.front()->index(), result.out.store.applied, began, ended});
  }
  failpoint::Pass("apply.after");
  return result;
}

}  // namespace coppice::node
