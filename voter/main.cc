#include <cstdio>

#include "common/base/log.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/process/allocator.h"
#include "common/process/listen_check.h"
#include "common/process/logging.h"
#include "common/process/posix_host.h"
#include "common/process/signals.h"
#include "common/process/startup_probes.h"
#include "voter/bootstrap/first_start.h"
#include "voter/bootstrap/restored_state.h"
#include "voter/bootstrap/srv_discovery.h"
#include "voter/config/flags.h"
#include "voter/voter.h"

int main(int argc, char** argv) {
  using namespace coppice;
  process::ExitOnStopSignals();
  process::UseHugePages();
  voter::VoterOptions options;
  if (const auto code = voter::ParseFlags(argc, argv, options)) return *code;
  process::BeginLog(options.flags);
  process::ChooseIpStacks(options.flags, options.listen_peer_urls);
  if (const Status free = process::CheckListening(options.flags, options.listen_peer_urls);
      !free.ok()) {
    COPPICE_LOG(kError, "cannot start: {}", MessageOf(free));
    return 1;
  }
  process::PosixHost host(options.flags.hang_timeout);
  io::PosixDisk disk;
  mvcc::RocksDbOptions store;
  store.compression = mvcc::CompressionNamed(options.store_compression);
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
  if (const Status status = (*voter)->Run(); !status.ok()) {
    COPPICE_LOG(kError, "stopped with an error: {}", MessageOf(status));
    return 1;
  }
  return 0;
}
