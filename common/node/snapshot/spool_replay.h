#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "common/io/turns.h"
#include "common/node/snapshot/spool.h"
#include "common/node/snapshot/state_fetcher.h"
#include "common/process/data_dir/store_place.h"
#include "common/process/host.h"

namespace coppice::node {

// SpoolReplay applies spooled entries to a fetched snapshot that is not installed yet, until the
// spool is empty. The result is a later snapshot, so the node's log and readers never see the
// spool. If an entry cannot be applied, the result ends before it. Thread: the core loop's.
class SpoolReplay {
 public:
  using Fetched = StateFetcher::Fetched;

  // All arguments outlive this.
  SpoolReplay(io::Turns& turns, process::Host& host, io::Disk& disk, mvcc::Store& store,
              Spool& spool);

  // `fetched` has a state, which the spool's first file continues. Not while busy().
  void Begin(Time now, Fetched fetched);
  bool busy() const { return staged_ != nullptr; }
  // Returns the result once there is one. After an error, the snapshot's engine is closed.
  std::optional<StatusOr<Fetched>> Step(Time now);
  // Waits for the worker thread. Nothing may be called afterwards.
  void Stop() { worker_.reset(); }
  SnapshotProgress progress() const;
  std::uint64_t replayed() const { return replayed_; }  // entries, since the start

 private:
  struct Staged;

  template <typename F>
  void Run(F work);
  void CheckGain(Time now);

  io::Turns& turns_;
  io::Disk& disk_;
  mvcc::Store& store_;
  Spool& spool_;
  std::shared_ptr<Staged> staged_;  // the worker thread's while working_
  bool working_ = false;
  Index began_after_;
  Index applied_;
  std::uint64_t replayed_ = 0;
  std::size_t files_at_flush_ = 0;  // that had gathered when the last flush ended
  std::uint64_t least_backlog_ = 0;
  Time gained_at_ = 0;  // when the backlog was that short
  bool losing_ = false;
  std::unique_ptr<process::Host::Worker> worker_;
};

// At a node's start, before anything else uses `store`. If the node has just closed to load a
// snapshot that did not fit beside its old index, and `replay` is true, this applies and flushes
// that snapshot's spool. It then removes all spools. Errors: those of the flush.
Status RecoverSpool(io::Disk& disk, const process::StorePlace& place, mvcc::Store& store,
                    bool replay);

}  // namespace coppice::node
