#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/mvcc/reserve.h"
#include "common/mvcc/store.h"
#include "common/node/snapshot/fetch_depth.h"
#include "common/node/snapshot/snapshot_progress.h"
#include "common/node/snapshot/source_race.h"
#include "common/node/snapshot/state_rows.h"
#include "common/node/snapshot/transfer_patience.h"
#include "common/process/host.h"

namespace coppice::node {

// StateFetcher copies a snapshot of another node (StateSender) into a directory, and makes a
// generation of it that the store can install. It asks for as many parts at a time as the round
// trip calls for (FetchDepth), and no faster than a given rate, so that the source has time for its
// clients. A transfer resumes after a stall or a lost connection, and a silent source is replaced
// only when another one has answered. Writes on a worker thread. Thread: the core loop's.
class StateFetcher {
 public:
  // Of the free disk space, files leave this much. Rows may take it, unless `room` is limited.
  static constexpr std::uint64_t kLeftFreeBytes = 2 * mvcc::kShortOfDiskBytes;

  struct Request {
    std::vector<api::Url> sources;  // best first
    std::string path;               // of the directory; no engine is open there
    Index at_least;                 // the oldest snapshot that is of use
    std::uint64_t bytes_per_s = 0;  // not 0
    SnapshotRoom room{};
    std::uint64_t free_bytes = UINT64_MAX;  // on the disk
  };
  struct Fetched {
    // Null if its index does not fit beside the store's. Its engine is then verified and closed.
    std::unique_ptr<mvcc::Generation> state;
    Index applied;  // the state is that after this entry,
    Term term;      // which has this term
    std::size_t bytes = 0;
    bool files = false;  // rather than rows
  };
  // The snapshot that is arriving.
  struct Head {
    api::Url source;
    Index applied;
    Term term;
    bool operator==(const Head&) const = default;
  };

  // What it has met since the start.
  struct Counts {
    int resumed = 0;       // a lost connection went on where it was
    int sources_lost = 0;  // a source gave a part of its state, and not the rest
    int disks_full = 0;    // this node had no room for what it fetched
    int as_files = 0;      // snapshots that arrived as files
  };

  // `turns` are those of whoever steps it. All arguments outlive this.
  StateFetcher(io::Turns& turns, process::Host& host, io::Transport& transport, mvcc::Store& store,
               const process::Storage& storage);
  ~StateFetcher() { Stop(); }

  // Fetches from the best source that answers (SourceRace). Not while busy().
  void Begin(Request request);
  // Waits for the worker thread. Nothing may be called afterwards.
  void Stop();
  bool busy() const { return busy_; }
  bool receiving() const { return transfer_.bytes > 0 && !patience_.stalled(); }
  // The host that it fetches from; empty: none.
  std::string source() const { return source_ ? source_->url().host : std::string(); }
  std::optional<Head> head() const;
  SnapshotProgress progress() const;
  std::uint64_t received_bytes() const { return transfer_.bytes; }
  std::uint64_t remaining_bytes() const {
    return transfer_.head.last ? 0 : transfer_.total - std::min(transfer_.total, transfer_.bytes);
  }
  const Counts& counts() const { return counts_; }
  void Step(Time now);
  Time NextDeadline() const;
  // How it ended, once it has.
  std::optional<StatusOr<Fetched>> Take() { return std::exchange(result_, std::nullopt); }
  // Closes a fetched state, which may be null, and removes its directory. Not while busy().
  void Discard(std::shared_ptr<mvcc::Generation> state);
  // The same for a state that its owner has closed after the error `why`.
  void Reject(const Status& why);

 private:
  struct Target;
  // All that starts over with the next source.
  struct Transfer {
    std::shared_ptr<Target> target;
    StateQuestion next;
    StatePart head;              // of the latest part, without its contents
    bool files = false;          // rather than rows
    std::uint64_t total = 0;     // bytes; an estimate for rows; 0: unknown
    std::size_t bytes = 0;       // so far
    std::size_t part_bytes = 0;  // of the latest part
    int writing = 0;             // parts at the worker
    FetchDepth depth;
    std::optional<Time> paused_until;  // the next question waits, to keep to the rate
    Time due = 0;                      // when the rate allows all bytes that were requested
    int losses = 0;                    // of the connection, as of the last step
    bool resumes = false;              // the next part is the first since the connection was lost
    std::optional<Status> refusal;     // the next source is to be asked
  };

  void Watch(Time now);
  void Adopt(Time now, std::unique_ptr<SourceLink> source);
  void GiveUp(const std::string& why);
  void Abandon();
  void Refuse(Status why);
  bool MayAsk() const;
  void TakeAnswers(Time now);
  void TakePart(Time asked_at, StatePart part);
  void Advance(const StatePart& part);
  void Pace(Time now, std::uint64_t bytes);
  void Write(StatePart part);
  void Written(const Status& status, bool last);
  void End(StatusOr<Fetched> result);

  io::Turns& turns_;
  mvcc::Store& store_;
  const process::Storage& storage_;
  SourceRace race_;
  Request request_;
  bool busy_ = false;
  bool wrote_ = false;                  // since Begin
  bool files_failed_ = false;           // the next attempt asks for rows
  std::unique_ptr<SourceLink> source_;  // null until the race has a winner
  Transfer transfer_;
  TransferPatience patience_;
  std::optional<StatusOr<Fetched>> result_;
  Counts counts_;
  std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::node
