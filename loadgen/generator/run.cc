#include "loadgen/generator/run.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <memory>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "common/io/loop.h"
#include "loadgen/generator/control.h"
#include "loadgen/generator/cpu.h"
#include "loadgen/generator/engine.h"
#include "loadgen/generator/fleet/fleet_run.h"
#include "loadgen/generator/kube_run.h"
#include "loadgen/generator/lease_run.h"
#include "loadgen/generator/threads.h"
#include "loadgen/generator/watchers.h"
#include "loadgen/generator/workload.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kCatchUpMax = 30 * kSecond;  // for watches, once the load has ended
constexpr Micros kSweepStallMax = 15 * kSecond;
constexpr int kUnreachableSecondsMax = 60;
constexpr std::size_t kErrorKindsMax = 20;

std::size_t SeriesOf(Scenario scenario, const Op& op) {
  if (op.kind == OpKind::kPut) return 0;
  if (op.kind == OpKind::kList && scenario == Scenario::kMixed) {
    return kMixedListSeries + static_cast<std::size_t>(op.mode);
  }
  return op.mode == ReadMode::kLeased ? kLeasedSeries : 1 + static_cast<std::size_t>(op.mode);
}

std::string FailureOf(const Op& op, const OpResult& result) {
  if (result.verdict == Verdict::kWrong) return WrongConsistency(op.mode, result.served);
  if (result.outcome == Outcome::kWrong) return "a reply that is malformed or another key's";
  return fmt::format("{}: {}", absl::StatusCodeToString(result.status.code()),
                     MessageOf(result.status));
}

std::uint64_t RunId() {
  const io::SystemClock clock;
  return Mix64(static_cast<std::uint64_t>(clock.UnixMicros()) ^ static_cast<std::uint64_t>(getpid())
                                                                    << 40) &
         0xffffffff;
}

// What the threads of a run have in common.
struct SharedRun {
  const std::uint64_t id;
  Barrier barrier;
  PutLog puts;
};

// The phases of a thread, one after the other: connect, preload, where the watches start, watches,
// warm-up, measured load, and for watches and histories: a fence that each watch must see, a read
// of every key, the watches' end.
class Run final : public OpListener, public Watchers::Listener {
 public:
  Run(const Options& options, SharedRun& shared, HistoryWriter* history)
      : options_(options),
        loop_("loadgen"),
        shared_(shared),
        engine_(loop_, options, Values(shared.id, options.value_size), shared.puts),
        names_(options.prefix, options.keys, Distribution::kUniform, 0),
        mixed_(options),
        meter_(options.cpu_of),
        history_(history) {}

  StatusOr<RunResult> Execute() {
    engine_.Connect([this](const Status& status) {
      if (!status.ok()) return Fail(status);
      Supervise(0);
      Preload();
    });
    loop_.Run();
    EndMeasure();
    // Others may have read a put that is still in flight, so the history must have it.
    if (history_) engine_.Abandon([this](const auto&... call) { RecordOp(call...); });
    if (watchers_ && started_) EndWatches();
    COPPICE_RETURN_IF_ERROR(shared_.barrier.status());
    return std::move(result_);
  }

  void OnOp(const Op& op, const OpResult& result) override {
    if (history_ && !preloading_) RecordOp(op, result);
    if (op.kind == OpKind::kPut && result.outcome == Outcome::kOk) {
      shared_.puts.Acknowledge(op.key, result.revision);
      awaited_revision_ = std::max(awaited_revision_, result.revision);
    } else if (history_ && result.outcome == Outcome::kOk) {
      awaited_revision_ = std::max(awaited_revision_, result.mod_revision);
    }
    if (sweep_) {
      if (result.outcome != Outcome::kOk) sweep_->Retry(op.key);
      if (!watchers_) start_revision_ = std::max(start_revision_, result.revision);
      CheckSweep(op, result);
    } else if (measuring_) {
      Count(op, result);
    }
  }

  void OnWatchEvent(std::uint64_t watcher, const EventView& event, Revision header) override {
    if (history_) RecordEvent(watcher, event, header);
    const std::string_view id = Values::IdOf(event.kv.value, event.kv.key);
    const std::size_t dot = id.find('.');
    std::uint64_t run = 0;
    std::uint64_t sequence = 0;
    if (dot == std::string_view::npos) return;
    std::from_chars(id.data(), id.data() + dot, run, 16);
    std::from_chars(id.data() + dot + 1, id.data() + id.size(), sequence, 16);
    if (run != shared_.id) return;
    if (history_) awaited_revision_ = std::max(awaited_revision_, event.kv.mod_revision);
    watchers_->summary().latency.Add(clock_.Now() - shared_.puts.ScheduledAt(sequence));
  }

 private:
  void Fail(const Status& status) {
    if (InterruptSignal() == 0) shared_.barrier.Fail(status);
    loop_.Stop();
  }

  // Stops when another thread has failed. Sweeps and the creation of watches have no end time, so
  // they also fail once all targets are gone.
  void Supervise(int unreachable_s) {
    if (!shared_.barrier.status().ok()) return loop_.Stop();
    if (unreachable_s >= kUnreachableSecondsMax) {
      return Fail(MakeStatus(StatusCode::kUnavailable,
                             fmt::format("no --target was reachable for {} s", unreachable_s)));
    }
    const int next = (sweep_ || !started_) && !engine_.AnyUsable() ? unreachable_s + 1 : 0;
    loop_.RunAt(loop_.now() + kSecond, [this, next] { Supervise(next); });
  }

  // A sweep that gets nothing but errors for long ends the run.
  void CheckSweep(const Op& op, const OpResult& result) {
    if (result.outcome == Outcome::kOk) {
      swept_ = result.end;
    } else if (result.end - swept_ > kSweepStallMax) {
      Fail(result.status.ok() ? MakeStatus(StatusCode::kDataLoss, FailureOf(op, result))
                              : result.status);
    }
  }

  // Runs `source` to its end, each failed operation again, then `next`.
  void Sweep(OpKind kind, std::uint64_t first, std::uint64_t end, std::function<void()> next) {
    sweep_ = std::make_unique<SweepSource>(kind, first, end);
    swept_ = loop_.Refresh();
    engine_.Start(*sweep_, *this, 0, [this, next = std::move(next)] {
      sweep_.reset();
      next();
    });
  }

  void Preload() {
    if (!options_.preload) return FindStart();
    preloading_ = history_ == nullptr;
    if (!options_.quiet) fmt::print(stderr, "writing {} keys\n", options_.keys);
    const auto first_of = [this](int thread) {
      return options_.keys * static_cast<std::uint64_t>(thread) /
             static_cast<std::uint64_t>(options_.threads);
    };
    Sweep(OpKind::kPut, first_of(options_.thread.index), first_of(options_.thread.index + 1),
          [this] {
            preloading_ = false;
            shared_.barrier.Wait([] { return OkStatus(); }).ok() ? FindStart() : loop_.Stop();
          });
  }

  // The revision before the load, known to be complete: a linearizable read's.
  void FindStart() {
    if (options_.watchers == 0) return AwaitStart();
    start_revision_ = 0;
    Sweep(OpKind::kGet, names_.fence(), names_.fence() + 1, [this] { Watch(); });
  }

  void Watch() {
    watchers_.emplace(loop_, options_, start_revision_ + 1, *this);
    if (history_) RecordWatches(RecordKind::kWatch, start_revision_ + 1);
    watchers_->Start([this](const Status& status) { status.ok() ? AwaitStart() : Fail(status); });
  }

  // Blocks the loop, which has nothing in flight yet.
  void AwaitStart() {
    const auto signal = [this] { return options_.await_start ? AwaitStartLine() : OkStatus(); };
    shared_.barrier.Wait(signal).ok() ? StartLoad() : loop_.Stop();
  }

  void StartLoad() {
    started_ = true;
    OnInterrupt(loop_, options_, [this] { Interrupt(); });
    if (options_.operations == 0) return WarmUp();
    Measure();
    engine_.Start(mixed_, *this, options_.rate, [this] {
      EndMeasure();
      Fence();
    });
  }

  // The run goes through its last phases as usual, but has little time for them.
  void Interrupt() {
    EndMeasure();
    if (!sweep_) engine_.Stop();
    loop_.RunAt(loop_.now() + kWindDownMax, [this] { loop_.Stop(); });
  }

  void WarmUp() {
    engine_.Start(mixed_, *this, options_.rate, [this] { Fence(); });
    loop_.RunAt(loop_.now() + options_.warmup, [this] {
      if (InterruptSignal() != 0) return;
      Measure();
      loop_.RunAt(began_ + options_.duration, [this] {
        if (!measuring_) return;
        EndMeasure();
        engine_.Stop();
      });
    });
  }

  void Measure() {
    measuring_ = true;
    if (watchers_) watchers_->Measure();
    began_ = ticked_ = counted_ = loop_.Refresh();
    idle_before_ = loop_.idle_time();
    meter_.Begin();
    loop_.RunAt(began_ + kSecond, [this] { Tick(); });
  }

  void EndMeasure() {
    if (!measuring_) return;
    result_.seconds = static_cast<double>(std::max<Micros>(loop_.Refresh() - began_, 1)) / 1e6;
    result_.busy =
        1 - static_cast<double>(loop_.idle_time() - idle_before_) / 1e6 / result_.seconds;
    result_.cpu = meter_.End();
    result_.reconnects = engine_.reconnects();
    if (watchers_) result_.watch = watchers_->summary();
    measuring_ = false;
  }

  void Fence() {
    if (!watchers_ && !history_) return loop_.Stop();
    Sweep(OpKind::kPut, names_.fence(), names_.fence() + 1, [this] {
      if (history_) {
        Sweep(OpKind::kGet, 0, options_.keys + 1, [this] { AwaitWatches(); });
      } else {
        AwaitWatches();
      }
    });
    give_up_ = loop_.now() + kCatchUpMax;
  }

  void AwaitWatches() {
    if (!watchers_ || CountBehind() == 0 || loop_.Refresh() >= give_up_) return loop_.Stop();
    loop_.RunAt(loop_.now() + 20 * kMillisecond, [this] { AwaitWatches(); });
  }

  void EndWatches() {
    if (history_) RecordWatches(RecordKind::kWatchEnd, 0);
    const WatchSummary& end = watchers_->summary();
    // Faults count to the end, rates and latencies as measured.
    result_.watch.watchers = watchers_->watchers().size();
    result_.watch.behind = CountBehind();
    result_.watch.gaps = end.gaps;
    result_.watch.repeats = end.repeats;
    result_.watch.wrong = end.wrong;
    result_.watch.canceled = end.canceled;
    result_.watch.resumed = end.resumed;
  }

  std::uint64_t CountBehind() const {
    std::uint64_t behind = 0;
    for (const auto& watcher : watchers_->watchers()) {
      const Revision wanted =
          watchers_->single_keys() ? shared_.puts.LastRevision(watcher.key) : awaited_revision_;
      behind += watcher.last < wanted && wanted > start_revision_;
    }
    return behind;
  }

  void Count(const Op& op, const OpResult& result) {
    counted_ = result.end;
    Series& series = result_.series[SeriesOf(options_.scenario, op)];
    if (result.outcome == Outcome::kOk) {
      ++series.ok;
      series.missing += op.kind != OpKind::kPut && !result.found;
      series.by_lease += result.served.mode == ReadMode::kLeased;
      series.confirmed += result.verdict != Verdict::kUnconfirmed;
      series.stricter += result.verdict == Verdict::kStricter;
      series.values.Merge(result.values);
      series.latency.Add(result.end - op.intended);
      second_.Add(result.end - op.intended);
      return;
    }
    ++(result.outcome == Outcome::kWrong ? series.wrong : series.errors);
    series.wrong_consistency += result.verdict == Verdict::kWrong;
    const std::string message = FailureOf(op, result);
    if (result_.errors.size() < kErrorKindsMax || result_.errors.contains(message)) {
      ++result_.errors[message];
    }
  }

  // A run with --operations has no time limit, so it must notice a target that is gone.
  bool Stalled(Time now) const {
    const double interval = options_.rate > 0 ? 1e6 / options_.rate : 0;
    return options_.operations > 0 &&
           static_cast<double>(now - counted_ - kSweepStallMax) > interval;
  }

  void Tick() {
    if (!measuring_) return;
    const Time now = loop_.Refresh();
    if (Stalled(now)) {
      return Fail(MakeStatus(
          StatusCode::kUnavailable,
          fmt::format("--operations: no request has ended for {} s", (now - counted_) / kSecond)));
    }
    const double seconds = static_cast<double>(now - ticked_) / 1e6;
    const std::uint64_t events = watchers_ ? watchers_->summary().events : 0;
    if (!options_.quiet) {
      fmt::print(stderr, "{:4} s {:>9.0f}/s  p50 {:.2f} ms  p99 {:.2f} ms  bad {}",
                 (now - began_) / kSecond, static_cast<double>(second_.count()) / seconds,
                 static_cast<double>(second_.Quantile(0.5)) / 1e3,
                 static_cast<double>(second_.Quantile(0.99)) / 1e3, result_.bad());
      if (watchers_) {
        fmt::print(stderr, "  events {:.0f}/s",
                   static_cast<double>(events - events_before_) / seconds);
      }
      if (options_.threads > 1) fmt::print(stderr, "  (thread 1 of {})", options_.threads);
      fmt::print(stderr, "\n");
    }
    events_before_ = events;
    second_.Clear();
    ticked_ = now;
    loop_.RunAt(now + kSecond, [this] { Tick(); });
  }

  void RecordOp(const Op& op, const OpResult& result) {
    const bool is_put = op.kind == OpKind::kPut;
    Record record;
    record.kind = is_put ? RecordKind::kPut : RecordKind::kGet;
    record.client = result.client;
    record.invoke = op.invoke;
    record.end = result.end;
    record.key = names_.Name(op.key);
    record.mode = op.mode;
    record.session = result.in_session;
    if (result.outcome == Outcome::kOk || result.outcome == Outcome::kWrong) {
      record.revision = result.revision;
      record.mod_revision = is_put ? result.revision : result.mod_revision;
    } else {
      record.outcome = is_put && result.outcome == Outcome::kError ? RecordOutcome::kUnknown
                                                                   : RecordOutcome::kFail;
    }
    if (is_put) {
      record.value = Values(shared_.id, 0).Id(op.sequence);
    } else {
      if (result.found) record.value = result.value_id;
      if (op.mode == ReadMode::kBounded) record.max_staleness = options_.max_staleness;
      record.min_revision = result.min_revision;
    }
    history_->Add(record);
  }

  void RecordEvent(std::uint64_t watcher, const EventView& event, Revision header) {
    Record record;
    record.kind = RecordKind::kEvent;
    record.client = watcher;
    record.invoke = clock_.Now();
    record.key = event.kv.key;
    if (!event.is_delete) record.value = Values::IdOf(event.kv.value, event.kv.key);
    record.revision = header;
    record.mod_revision = event.kv.mod_revision;
    history_->Add(record);
  }

  void RecordWatches(RecordKind kind, Revision revision) {
    for (std::size_t i = 0; i < watchers_->watchers().size(); ++i) {
      Record record;
      record.kind = kind;
      record.client = i;
      record.invoke = clock_.Now();
      record.revision = revision;
      if (kind == RecordKind::kWatch) {
        record.key = names_.prefix();
        record.range_end = names_.range_end();
      } else {
        record.revision = watchers_->watchers()[i].next - 1;
      }
      history_->Add(record);
    }
  }

  const Options& options_;
  io::SystemClock clock_;
  io::Loop loop_;
  SharedRun& shared_;
  Engine engine_;
  KeySpace names_;
  MixedSource mixed_;
  CpuMeter meter_;
  HistoryWriter* history_;
  std::unique_ptr<SweepSource> sweep_;
  Time swept_ = 0;  // when a sweep last got on
  std::optional<Watchers> watchers_;
  Revision start_revision_ = 0;
  // What a watch of all keys must reach. With a history, it includes the puts that only a read or
  // another watch saw, because a put of unknown outcome can commit after the fence.
  Revision awaited_revision_ = 0;

  RunResult result_;
  bool preloading_ = false;
  bool started_ = false;
  bool measuring_ = false;
  Time began_ = 0;
  Micros idle_before_ = 0;
  Time ticked_ = 0;
  Time counted_ = 0;  // when a measured request last ended
  Time give_up_ = 0;
  Histogram second_;  // of the progress line
  std::uint64_t events_before_ = 0;
};

}  // namespace

StatusOr<RunResult> Execute(const Options& options, HistoryWriter* history) {
  if (options.scenario == Scenario::kGrant || options.scenario == Scenario::kKeepAlive) {
    return ExecuteLeases(options);
  }
  if (options.scenario == Scenario::kKube) return ExecuteKube(options);
  if (options.scenario == Scenario::kFleet) return ExecuteFleet(options);
  SharedRun shared{RunId(), Barrier(options.threads),
                   PutLog(options.watchers > 0 ? options.keys : 0)};
  std::vector<StatusOr<RunResult>> results(static_cast<std::size_t>(options.threads));
  const auto run = [&](int thread, HistoryWriter* writer) {
    const Options own = OptionsOfThread(options, thread);
    results[static_cast<std::size_t>(thread)] =
        std::make_unique<Run>(own, shared, writer)->Execute();
  };
  std::vector<std::thread> others;
  others.reserve(results.size());
  for (int thread = 1; thread < options.threads; ++thread)
    others.emplace_back(run, thread, nullptr);
  run(0, history);
  for (std::thread& other : others) other.join();
  RunResult merged;
  for (const auto& result : results) {
    COPPICE_RETURN_IF_ERROR(result.status());
    merged.Merge(*result);
  }
  return merged;
}

}  // namespace coppice::loadgen
