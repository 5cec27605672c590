#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>

#include "client/ctl/command.h"
#include "client/ctl/progress_bar.h"
#include "client/ctl/server_metrics.h"
#include "client/ctl/text.h"
#include "client/ctl/write_load.h"
#include "common/process/signals.h"

namespace coppice::ctl {
namespace {

// etcdctl's workloads, so that results can be compared.
struct Workload {
  std::string_view letter;
  std::string_view name;
  int clients;
  std::int64_t writes_per_second;  // of check perf
  std::uint64_t keys;              // of check datascale
};
constexpr Workload kWorkloads[] = {{"s", "small", 50, 150, 10'000},
                                   {"m", "medium", 200, 1000, 100'000},
                                   {"l", "large", 500, 8000, 1'000'000},
                                   {"xl", "xLarge", 1000, 15'000, 3'000'000}};
constexpr Micros kCheckTimeoutMin = 30 * kSecond;
constexpr std::uint64_t kKeysPerDeleteMax = 50'000;

std::atomic<bool> g_check_interrupted{false};

// The first signal stops the load and cleans up. A second one ends the process.
void InterruptCheck(int number) {
  g_check_interrupted = true;
  std::signal(number, process::ExitBySignal);
}

// CheckCommand has the steps that both checks share: the prefix must be unused, and is emptied
// again.
class CheckCommand : public Command {
 public:
  explicit CheckCommand(std::string prefix) : prefix_(std::move(prefix)) {}

  void AddFlags(FlagSet& flags) override {
    flags.Text("load", &workload_, "small (s, the default), medium (m), large (l) or xLarge (xl)");
    flags.Suggest({"small", "medium", "large", "xLarge"});
    flags.Text("prefix", &prefix_, "where the keys are written (default " + prefix_ + ")");
    flags.Bool("auto-compact", &compact_, "compact the whole history afterwards");
    flags.Bool("auto-defrag", &defrag_, "defragment each endpoint afterwards");
  }

  Outcome Run(Context& context, const std::vector<std::string>&) final {
    const Workload* const workload = std::find_if(
        std::begin(kWorkloads), std::end(kWorkloads),
        [&](const Workload& one) { return one.letter == workload_ || one.name == workload_; });
    if (workload == std::end(kWorkloads))
      return BadFeature("--load has no size named " + workload_);
    if (prefix_.empty()) return BadArgs("--prefix is empty: the check would delete every key");
    if (Outcome failed = RequireUnusedPrefix(context)) return failed;
    context.options.command_timeout = std::max(context.options.command_timeout, kCheckTimeoutMin);
    client::ClientOptions options = context.session.OptionsFor(context.session.endpoints());
    options.prefer = client::Prefer::kLeastBusy;
    client::Client client(options);
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, InterruptCheck);
    return Check(context, client, *workload);
  }

 protected:
  virtual Outcome Check(Context& context, client::Client& client, const Workload& workload) = 0;

  const std::string& prefix() const { return prefix_; }

  Outcome CleanUp(Context& context, client::Client& client, std::uint64_t keys) const {
    // One huge deletion would stall other clients' writes.
    std::vector<std::string> prefixes;
    for (int i = 0; keys > kKeysPerDeleteMax && i < 256; ++i) {
      prefixes.push_back(fmt::format("{}{:02x}", prefix_, i));
    }
    prefixes.push_back(prefix_);
    Revision revision = 0;
    for (const std::string& prefix : prefixes) {
      etcdserverpb::DeleteRangeRequest request;
      request.set_key(prefix);
      request.set_range_end(PrefixEnd(prefix));
      const auto result = client.DeleteRange(request);
      if (!result.ok()) {
        return Error(fmt::format("cannot delete the keys under {}: {}", Quote(prefix_),
                                 Explain(result.status)));
      }
      revision = result.reply.header().revision();
    }
    if (g_check_interrupted) return Failure{kExitInterrupted, "interrupted; the keys are deleted"};
    if (compact_) {
      if (Outcome failed = Compact(context, client, revision)) return failed;
    }
    return defrag_ ? Defragment(context) : Outcome();
  }

 private:
  Outcome RequireUnusedPrefix(Context& context) const {
    etcdserverpb::RangeRequest request;
    request.set_key(prefix_);
    request.set_range_end(PrefixEnd(prefix_));
    request.set_count_only(true);
    const auto result = context.session.client().Range(request, {.mode = ReadMode::kLinearizable});
    if (Outcome failed = context.session.Report(result)) return failed;
    if (result.reply.count() == 0) return {};
    return Failure{
        kExitInvalidInput,
        fmt::format("prefix {} has keys; delete them or choose another --prefix", Quote(prefix_))};
  }

  static Outcome Compact(Context& context, client::Client& client, Revision revision) {
    fmt::print("Compacting with revision {}\n", revision);
    etcdserverpb::CompactionRequest request;
    request.set_revision(revision);
    request.set_physical(true);
    if (Outcome failed = context.session.Report(client.Compact(request))) return failed;
    fmt::print("Compacted with revision {}\n", revision);
    return {};
  }

  static Outcome Defragment(Context& context) {
    for (const std::string& endpoint : context.session.endpoints()) {
      fmt::print("Defragmenting {}\n", Quote(endpoint));
      etcdserverpb::DefragmentResponse reply;
      const Status status =
          context.session.CallAt(endpoint, reply, Unary(&MaintenanceStub::Defragment));
      if (!status.ok()) return Error(Explain(status));
      fmt::print("Defragmented {}\n", Quote(endpoint));
    }
    return {};
  }

  std::string prefix_;
  std::string workload_ = "s";
  bool compact_ = false;
  bool defrag_ = false;
};

class CheckPerfCommand final : public CheckCommand {
 public:
  CheckPerfCommand() : CheckCommand("/etcdctl-check-perf/") {}

  void AddFlags(FlagSet& flags) override {
    CheckCommand::AddFlags(flags);
    flags.Duration("duration", &duration_, "how long to write (default 60s)");
  }

 private:
  Outcome Check(Context& context, client::Client& client, const Workload& workload) override {
    if (duration_ < kSecond) return BadArgs("--duration must be at least 1s");
    const WriteLoad load{.prefix = prefix(),
                         .key_bytes = 256,
                         .value_bytes = 1024,
                         .clients = workload.clients,
                         .writes_per_second = workload.writes_per_second,
                         .duration = duration_};
    ProgressBar bar("Writing", ProgressUnit::kSeconds);
    const WriteStats stats = RunWriteLoad(client, load, [&](std::uint64_t, Micros elapsed) {
      bar.Update(static_cast<std::uint64_t>(std::min(elapsed, duration_) / kSecond),
                 static_cast<std::uint64_t>(duration_ / kSecond));
      return !g_check_interrupted;
    });
    bar.Finish();
    const Outcome unclean = CleanUp(context, client, stats.succeeded);
    if (g_check_interrupted) return unclean;
    std::string report;
    const bool passed = JudgePerformance(stats, workload.writes_per_second, report);
    fmt::print("{}", report);
    return passed || unclean ? unclean : Error("");
  }

  Micros duration_ = 60 * kSecond;
};

class CheckDatascaleCommand final : public CheckCommand {
 public:
  CheckDatascaleCommand() : CheckCommand("/etcdctl-check-datascale/") {}

 private:
  Outcome Check(Context& context, client::Client& client, const Workload& workload) override {
    const std::string& endpoint = context.session.endpoints().front();
    const auto before = ResidentMemoryBytes(endpoint, context.options);
    if (!before.ok()) return NoMeasurement("before", endpoint, before.status());
    const WriteLoad load{.prefix = prefix(),
                         .key_bytes = 512,
                         .value_bytes = 512,
                         .clients = workload.clients,
                         .writes = workload.keys};
    fmt::print(
        "Start data scale check for work load [{} key-value pairs, {} bytes per key-value, {} "
        "concurrent clients].\n",
        load.writes, load.key_bytes + load.value_bytes, load.clients);
    std::fflush(stdout);
    ProgressBar bar("Writing", ProgressUnit::kKeys);
    const WriteStats stats = RunWriteLoad(client, load, [&](std::uint64_t finished, Micros) {
      bar.Update(finished, load.writes);
      return !g_check_interrupted;
    });
    bar.Finish();
    const auto after = ResidentMemoryBytes(endpoint, context.options);
    const Outcome unclean = CleanUp(context, client, stats.succeeded);
    fmt::print("{}", DescribeWriteErrors(stats));
    if (unclean) return unclean;
    if (!after.ok()) return NoMeasurement("after", endpoint, after.status());
    if (!stats.errors.empty()) return Error("");
    fmt::print("PASS: Approximate system memory used : {:.2f} MB.\n",
               (*after - *before) / (1 << 20));
    return {};
  }

  static Failure NoMeasurement(std::string_view when, const std::string& endpoint,
                               const Status& cause) {
    fmt::print("FAIL: Could not read process_resident_memory_bytes {} the put operations.\n", when);
    return Error(fmt::format("{}/metrics: {}", endpoint, MessageOf(cause)));
  }
};

}  // namespace

void AddCheckCommands(Commands& out) {
  AddCommand<CheckPerfCommand>(out,
                               {"check perf", "", "Checks that the cluster sustains a write load"});
  AddCommand<CheckDatascaleCommand>(
      out, {"check datascale", "",
            "Measures the memory that the first endpoint needs for a number of keys"});
}

}  // namespace coppice::ctl
