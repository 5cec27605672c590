#include <csignal>
#include <cstdio>
#include <memory>
#include <utility>

#include "common/base/log.h"
#include "common/io/cpus.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/process/allocator.h"
#include "common/process/listen_check.h"
#include "common/process/logging.h"
#include "common/process/memory_limit_watch.h"
#include "common/process/posix_host.h"
#include "common/process/signals.h"
#include "common/process/startup_probes.h"
#include "voter/bootstrap/first_start.h"
#include "voter/bootstrap/restored_state.h"
#include "voter/bootstrap/srv_discovery.h"
#include "voter/config/flags.h"
#include "voter/voter.h"

namespace coppice {
namespace {

// Runs the voter, and opens it again each time that it stops to load a snapshot.
Status RunAndReopen(std::unique_ptr<voter::Voter> voter, const voter::VoterOptions& options,
                    process::Host& host, const process::Storage& storage) {
  while (true) {
    COPPICE_RETURN_IF_ERROR(voter->Run());
    if (!voter->tier().reopens()) return OkStatus();
    voter.reset();
    process::ReturnFreePages();
    process::StartupProbes probes(options.flags);
    COPPICE_ASSIGN_OR_RETURN(voter, voter::Voter::Open(options, host, storage));
    probes.Stop();
    COPPICE_RETURN_IF_ERROR(voter->ListenForClients());
  }
}

}  // namespace
}  // namespace coppice

int main(int argc, char** argv) {
  using namespace coppice;
  process::ExitOnStopSignals();
  std::signal(SIGHUP, SIG_IGN);  // systemd would take it for a clean exit, and not restart
  process::UseHugePages();
  voter::VoterOptions options;
  if (const auto code = voter::ParseFlags(argc, argv, options)) return *code;
  process::KeepResidentBelow(options.flags.memory.flags.limit);
  options.tuning.fragmented_bytes = process::FragmentedBytes;
  options.tuning.load_threads = io::UsableCpus();
  options.tuning.on_load = process::ExpectHeapGrowth;
  options.tuning.on_load_thread = process::TakeMainArena;
  process::BeginLog(options.flags);
  process::MemoryLimitWatch memory_watch(options.flags, NodeRole::kVoter,
                                         process::KeepResidentBelow);
  process::ChooseIpStacks(options.flags, options.listen_peer_urls);
  if (const Status free = process::CheckListening(options.flags, options.listen_peer_urls);
      !free.ok()) {
    COPPICE_LOG(kError, "cannot start: {}", MessageOf(free));
    return 1;
  }
  process::PosixHost host(options.flags.hang_timeout, process::TakeArena);
  process::PlanArenas(host.ThreadsFor(options.flags.threads));
  options.attach = options.attach_flags.OptionsFor(host, options.data_dir);
  io::PosixDisk disk;
  const auto store = mvcc::ServerOptions(options.store_compression, options.flags.memory);
  const process::Storage storage{
      &disk, [store](const std::string& path) { return mvcc::OpenRocksDb(path, store); },
      mvcc::RemoveRocksDb};
  process::StartupProbes probes(options.flags);
  Status first = voter::DiscoverCluster(options);
  if (first.ok()) first = voter::RecordRestoredState(storage, options.data_dir);
  if (first.ok()) first = voter::PassFirstStart(options, host, disk);
  if (first.code() == StatusCode::kCancelled) return 0;  // told to stop, and has said so
  auto voter = first.ok() ? voter::Voter::Open(options, host, storage) : first;
  Status started = voter.status();
  if (started.ok() && options.initial_corrupt_check) started = (*voter)->CompareWithOthers();
  if (started.code() == StatusCode::kCancelled) return 0;
  probes.Stop();
  if (started.ok()) started = (*voter)->ListenForClients();
  if (!started.ok()) {
    COPPICE_LOG(kError, "cannot start: {}", MessageOf(started));
    return 1;
  }
  if (const Status status = RunAndReopen(*std::move(voter), options, host, storage); !status.ok()) {
    COPPICE_LOG(kError, "stopped with an error: {}", MessageOf(status));
    return 1;
  }
  return 0;
}
