#include <algorithm>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <functional>

#include "common/archive/targets/open.h"
#include "common/base/log.h"
#include "common/io/cpus.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/process/allocator.h"
#include "common/process/before_start.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/listen_check.h"
#include "common/process/logging.h"
#include "common/process/memory_limit_watch.h"
#include "common/process/posix_host.h"
#include "common/process/signals.h"
#include "common/process/startup_probes.h"
#include "common/process/upstream_check.h"
#include "learner/flags.h"
#include "learner/learner.h"

namespace coppice {
namespace {

// An exit would only lead to a restart with the same limit. Returns true once the limit is above
// `too_low`, and false on a stop signal.
bool WaitForMoreMemory(const process::CommonFlags& flags, std::uint64_t too_low,
                       const Status& shortage) {
  COPPICE_LOG(kError, "cannot load the store, so this learner is not ready: {}",
              MessageOf(shortage));
  process::ReturnFreePages();
  const process::StartupProbes probes(flags, std::string(MessageOf(shortage)));
  io::Loop loop("waiting");
  MemoryPlan tried = flags.memory;
  tried.flags.limit = too_low;
  const auto await_raise = [&](const std::function<void()>& done) {
    process::OnMemoryResize(loop, tried, [too_low, done](const MemoryPlan& plan) {
      if (plan.flags.limit > too_low) done();
    });
  };
  return process::RunBeforeStart(loop, "stopped", await_raise).ok();
}

Status ConnectArchive(io::Disk& disk, learner::ArchiveOptions& options) {
  const archive::Location& location = options.location;
  if (location.empty()) return OkStatus();
  options.open_target = [&location, &disk] { return archive::OpenTarget(location, disk); };
  if (!location.directory.empty()) {
    options.has_file = [root = location.directory, &disk](const archive::Name& name) {
      return disk.Open(root + "/" + name.ToString(), io::Disk::Mode::kMustExist).ok();
    };
  }
  return archive::LoadTargetLibraries(location);
}

}  // namespace
}  // namespace coppice

int main(int argc, char** argv) {
  using namespace coppice;
  process::ExitOnStopSignals();
  std::signal(SIGHUP, SIG_IGN);  // systemd would take it for a clean exit, and not restart
  process::UseHugePages();
  learner::LearnerOptions options;
  if (const auto code = learner::ParseFlags(argc, argv, options)) return *code;
  process::KeepResidentBelow(options.flags.memory.flags.limit);
  options.tuning.fragmented_bytes = process::FragmentedBytes;
  options.tuning.load_threads = io::UsableCpus();
  options.tuning.on_load = process::ExpectHeapGrowth;
  options.tuning.on_load_thread = process::TakeMainArena;
  process::BeginLog(options.flags);
  process::MemoryLimitWatch memory_watch(options.flags, NodeRole::kLearner,
                                         process::KeepResidentBelow);
  process::ChooseIpStacks(options.flags, options.listen_peer_urls);
  static io::PosixDisk disk;  // an upload that hangs may outlive main
  Status possible = process::CheckListening(options.flags, options.listen_peer_urls);
  possible.Update(ConnectArchive(disk, options.archive));
  if (!possible.ok()) {
    COPPICE_LOG(kError, "cannot start: {}", MessageOf(possible));
    return 1;
  }
  if (!process::DiscoverUpstreams(options.flags, options.srv, options.upstream,
                                  options.look_again)) {
    return 0;
  }
  process::WarnIfAccessibleToOthers(options.data_dir);
  process::PosixHost host(options.flags.hang_timeout, process::TakeArena);
  process::PlanArenas(host.ThreadsFor(options.flags.threads));
  const process::UpstreamCheck upstream_check(options.flags, NodeRole::kLearner, options.upstream);
  const auto store = mvcc::ServerOptions(options.store_compression, options.flags.memory);
  const process::Storage storage{
      &disk, [store](const std::string& path) { return mvcc::OpenRocksDb(path, store); },
      mvcc::RemoveRocksDb};
  for (bool again = true; again;) {
    process::StartupProbes probes(options.flags);
    options.on_undecided = [&probes](const std::string& why) { probes.SetReason(why); };
    const std::uint64_t limit = options.flags.memory.current_limit();
    auto learner = learner::Learner::Open(options, host, storage);
    if (learner.status().code() == StatusCode::kCancelled) return 0;  // told to stop: it said so
    probes.Stop();
    if (learner.status().code() == mvcc::kIndexTooLarge) {
      const std::uint64_t too_low = std::min(limit, options.flags.memory.current_limit());
      if (WaitForMoreMemory(options.flags, too_low, learner.status())) continue;
      return 0;
    }
    const Status started = learner.ok() ? (*learner)->ListenForClients() : learner.status();
    if (!started.ok()) {
      COPPICE_LOG(kError, "cannot start: {}", MessageOf(started));
      return 1;
    }
    if (const Status status = (*learner)->Run(); !status.ok()) {
      COPPICE_LOG(kError, "stopped with an error: {}", MessageOf(status));
      return 1;
    }
    again = (*learner)->reopens();
    for (const auto& [name, port] : (*learner)->replacement().addresses) {
      options.upstream.push_back({name, port, options.upstream.front().tls});
    }
    learner->reset();
    process::ReturnFreePages();
  }
  return 0;
}
