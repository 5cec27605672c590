#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "common/api/urls.h"
#include "common/io/turns.h"
#include "common/mvcc/store.h"
#include "common/node/snapshot/spool.h"
#include "common/node/snapshot/spool_replay.h"
#include "common/node/snapshot/state_fetcher.h"
#include "common/process/data_dir/store_place.h"
#include "common/process/host.h"

namespace coppice::node {

// CatchUp helps a node whose log does not have the entries that it needs next, and neither have the
// others', or that lacks the space or the speed to replay them: it fetches the state of another
// node into a directory beside the store's, applies what was committed meanwhile, and then makes
// that the store's directory. What was there is removed once nobody reads it any more. Thread: the
// core loop's.
class CatchUp {
 public:
  struct Options {
    process::Storage storage;
    process::StorePlace place;      // where the store is
    std::uint64_t bytes_per_s = 0;  // at which a state is fetched at most; not 0
    Spool::Options spool{};
  };

  enum class Reason : std::uint8_t { kTruncated, kMemory, kDisk, kSlow };
  struct Wish {
    Reason reason = Reason::kTruncated;
    Index at_least;
    SnapshotRoom room{};
    // If set, the snapshot must leave the log its disk space, and may be as large as this.
    std::uint64_t expected_bytes_max = 0;
  };

  // `turns` are those of whoever steps it. The storage's disk and the store outlive it.
  CatchUp(io::Turns& turns, process::Host& host, io::Transport& transport, mvcc::Store& store,
          Options options);
  ~CatchUp() { Stop(); }

  // A state as of `at_least` or later is wanted, from the best of `sources` that has it. Nothing
  // happens while one is fetched already, or waits to be taken. To be said again until then.
  void Want(Time now, const std::vector<api::Url>& sources, const Wish& wish);
  void Step(Time now);
  bool busy() const { return fetcher_.busy() || replay_.busy() || fetched_; }
  bool receiving() const { return fetcher_.receiving() || replay_.busy() || fetched_; }
  Reason reason() const { return reason_; }  // of the last attempt
  // Whether the node cannot go on without a snapshot, and so is not ready: also between attempts.
  bool needed() const { return reason_ != Reason::kSlow && (busy() || needed_until_ != kNever); }
  // A node that has no upstream has no other reason to take a turn.
  Time NextDeadline() const;
  SnapshotProgress progress() const;
  // Of the snapshot that is arriving, or waits to be installed.
  std::uint64_t fetched_bytes() const {
    return fetched_ ? fetched_->bytes : fetcher_.received_bytes();
  }

  // What was fetched and can take the store's place; null: nothing.
  const StateFetcher::Fetched* fetched() const { return fetched_ ? &*fetched_ : nullptr; }
  // Makes its directory the store's, also after a crash, and then calls `discard_log`. That is null
  // if the log has the snapshot's last entry and must be kept. Both sync, so they run on a worker
  // thread, which wakes `turns` when it is done. Until EndMove, neither log nor store may advance.
  void BeginMove(std::function<Status()> discard_log);
  bool moving() const { return moving_; }
  bool move_done() const { return move_status_.has_value(); }
  // Returns the state, to be installed at once. After an error, the snapshot is gone and nothing
  // else has changed, unless it is Internal: then the process must exit.
  StatusOr<std::unique_ptr<mvcc::Generation>> EndMove();
  // Waits for the worker threads. After it, only Move and MoveToEmpty may be called.
  void Stop();
  // The next start opens the fetched snapshot. Errors are as for EndMove.
  Status Move(bool keeps_log);
  // The next start removes the store and begins with an empty one.
  Status MoveToEmpty();
  // Removes the fetched snapshot.
  void Drop();
  int moved() const { return moved_; }  // how often, since the start
  const StateFetcher& fetcher() const { return fetcher_; }
  std::uint64_t replayed() const { return replay_.replayed(); }

 private:
  void StepSpool(Time now);
  void Conclude(Time now, StatusOr<StateFetcher::Fetched> result);
  void Remove(const std::string& path) const;
  void CloseOld();

  io::Turns& turns_;
  mvcc::Store& store_;
  const process::Storage storage_;
  process::StorePlace place_;
  const std::uint64_t bytes_per_s_;
  std::unique_ptr<process::Host::Worker> cleaner_;  // moves, and removes what is old
  StateFetcher fetcher_;
  Spool spool_;
  SpoolReplay replay_;
  const bool voter_;
  Reason reason_ = Reason::kTruncated;
  std::vector<api::Url> upstreams_;         // of the spool; empty: there is to be none
  std::optional<StateFetcher::Head> head_;  // of the snapshot that the spool continues
  std::string failure_;                     // of the last attempt
  Time stepped_at_ = 0;
  std::optional<StateFetcher::Fetched> fetched_;
  Time retry_at_ = 0;
  Time needed_until_ = kNever;  // after a failure
  Time quiet_until_ = 0;        // retries are not logged before
  Time look_at_ = kNever;       // again, for what was wanted and could not be begun
  bool moving_ = false;
  std::optional<Status> move_status_;
  bool closing_old_ = false;
  int moved_ = 0;
};

}  // namespace coppice::node
