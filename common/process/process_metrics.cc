#include "common/process/process_metrics.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "common/base/version.h"
#include "common/process/log_writers.h"

namespace coppice::process {
namespace {

double OpenFiles() {
  // Since Linux 6.2 this is their number; before, 0.
  struct stat folder {};
  if (stat("/proc/self/fd", &folder) == 0 && folder.st_size > 0) {
    return static_cast<double>(folder.st_size);
  }
  std::error_code error;
  std::filesystem::directory_iterator files("/proc/self/fd", error);
  double count = 0;
  for (; !error && files != std::filesystem::directory_iterator(); files.increment(error)) ++count;
  return count;
}

double OpenFilesMax() {
  rlimit files{};
  return getrlimit(RLIMIT_NOFILE, &files) == 0 ? static_cast<double>(files.rlim_cur) : -1;
}

double ResidentBytes() {
  std::ifstream pages("/proc/self/statm");
  double all = 0;
  double resident = 0;
  pages >> all >> resident;
  return resident * static_cast<double>(sysconf(_SC_PAGESIZE));
}

double CpuSeconds() {
  rusage usage{};
  getrusage(RUSAGE_SELF, &usage);
  const auto seconds = [](const timeval& time) {
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
  };
  return seconds(usage.ru_utime) + seconds(usage.ru_stime);
}

}  // namespace

void AddProcessMetrics(Runtime& runtime, const MemoryPlan& plan, metrics::Registry& metrics) {
  for (const auto& [kind, label] : {std::pair(io::Stall::kBusy, R"(kind="busy")"),
                                    std::pair(io::Stall::kBlocked, R"(kind="blocked")")}) {
    metrics.AddCounterFunction(
        "coppice_loop_stalls_total",
        "Turns of an event loop that took 100 ms: busy with one thing, or blocked in a call", label,
        [&host = runtime.host(), kind = kind] { return static_cast<double>(host.stalls(kind)); });
  }
  metrics.AddCounterFunction("coppice_log_lines_dropped_total",
                             "Log lines lost to a blocked or failing output", "",
                             [] { return static_cast<double>(DroppedLogLines()); });
  metrics.AddGauge("process_resident_memory_bytes", "Memory in use", "", ResidentBytes);
  metrics.AddCounterFunction("process_cpu_seconds_total", "Time on all processors", "", CpuSeconds);
  const double started = static_cast<double>(runtime.host().clock().UnixMicros()) / kSecond;
  metrics.AddGauge("process_start_time_seconds", "When it started, since 1970", "",
                   [started] { return started; });
  metrics.AddGauge("process_open_fds", "Open files and connections", "", OpenFiles);
  metrics.AddGauge("process_max_fds", "Files and connections that may be open", "", OpenFilesMax);
  metrics.AddGauge("coppice_memory_limit_bytes", "--memory-limit, or the cgroup's current limit",
                   "", [plan] { return static_cast<double>(plan.current_limit()); });
  metrics.AddGauge("coppice_memory_budget_used_bytes", "What clients make this process hold", "",
                   [&memory = runtime.memory()] { return static_cast<double>(memory.used()); });
  metrics.AddGauge("coppice_memory_budget_bytes", "What clients may make this process hold", "",
                   [&memory = runtime.memory()] { return static_cast<double>(memory.limit()); });
  metrics.AddGauge(
      "coppice_requests_waiting", "Large requests that wait for memory", "",
      [&memory = runtime.memory()] { return static_cast<double>(memory.waiting_requests()); });
  metrics.AddGauge("coppice_responses_waiting", "Large responses that wait for memory", "",
                   [&memory = runtime.memory()] { return static_cast<double>(memory.waiting()); });
}

void AddBuildMetrics(NodeRole role, metrics::Registry& metrics) {
  metrics.AddGauge("coppice_build_info", "Always 1; the labels name the tier and the release",
                   fmt::format(R"(role="{}",version="{}")", NameOf(role), BuildVersion()),
                   [] { return 1.0; });
  metrics.AddGauge("etcd_server_version", "Always 1; the label names the etcd API version",
                   fmt::format(R"(server_version="{}")", kEtcdVersion), [] { return 1.0; });
}

}  // namespace coppice::process
