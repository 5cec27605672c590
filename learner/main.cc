#include <cstdio>

#include "common/base/log.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/process/allocator.h"
#include "common/process/data_dir.h"
#include "common/process/listen_check.h"
#include "common/process/logging.h"
#include "common/process/posix_host.h"
#include "common/process/signals.h"
#include "common/process/startup_probes.h"
#include "common/process/upstream_check.h"
#include "learner/flags.h"
#include "learner/learner.h"

int main(int argc, char** argv) {
  using namespace coppice;
  process::ExitOnStopSignals();
  process::UseHugePages();
  learner::LearnerOptions options;
  if (const auto code = learner::ParseFlags(argc, argv, options)) return *code;
  process::BeginLog(options.flags);
  process::ChooseIpStacks(options.flags, options.listen_peer_urls);
  if (const Status free = process::CheckListening(options.flags, options.listen_peer_urls);
      !free.ok()) {
    COPPICE_LOG(kError, "cannot start: {}", MessageOf(free));
    return 1;
  }
  process::WarnIfAccessibleToOthers(options.data_dir);
  process::PosixHost host(options.flags.hang_timeout);
  const process::UpstreamCheck upstream_check(options.flags, NodeRole::kLearner, options.upstream);
  io::PosixDisk disk;
  mvcc::RocksDbOptions store;
  store.compression = mvcc::CompressionNamed(options.store_compression);
  const process::Storage storage{
      &disk, [store](const std::string& path) { return mvcc::OpenRocksDb(path, store); },
      mvcc::RemoveRocksDb};
  for (bool again = true; again;) {
    process::StartupProbes probes(options.flags);
    auto learner = learner::Learner::Open(options, host, storage);
    if (learner.status().code() == StatusCode::kCancelled) return 0;  // told to stop: it said so
    probes.Stop();
    const Status started = learner.ok() ? (*learner)->ListenForClients() : learner.status();
    if (!started.ok()) {
      COPPICE_LOG(kError, "cannot start: {}", MessageOf(started));
      return 1;
    }
    if (const Status status = (*learner)->Run(); !status.ok()) {
      COPPICE_LOG(kError, "stopped with an error: {}", MessageOf(status));
      return 1;
    }
    again = (*learner)->replaced();
  }
  return 0;
}
