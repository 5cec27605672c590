#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/mvcc/store.h"
#include "common/node/snapshot/fetch_depth.h"
#include "common/node/snapshot/source_race.h"
#include "common/node/snapshot/state_rows.h"
#include "common/process/host.h"

namespace coppice::node {

// StateFetcher copies the whole state of another node (StateSender) into an engine of its own, and
// makes a generation of it that the store can install. It asks for as many parts at a time
// as the round trip calls for (FetchDepth), and no faster than a given rate, so that the source has
// time for its clients. A lost connection goes on where it was. Writes beside the loop.
// Thread: the core loop's.
class StateFetcher {
 public:
  // Where a snapshot goes. Both run on the worker thread, while no engine is open there.
  struct Directory {
    std::function<StatusOr<std::unique_ptr<mvcc::KvEngine>>()> open_empty;
    std::function<void()> remove;
  };
  struct Fetched {
    // Null if its index does not fit beside the store's. Its engine is then verified and closed.
    std::unique_ptr<mvcc::Generation> state;
    Index applied;  // the state is that after this entry,
    Term term;      // which has this term
    std::size_t bytes = 0;
  };

  // What it has met since the start.
  struct Counts {
    int resumed = 0;       // a lost connection went on where it was
    int sources_lost = 0;  // a source gave a part of its state, and not the rest
    int disks_full = 0;    // this node had no room for what it fetched
  };

  // `turns` are those of whoever steps it.
  StateFetcher(io::Turns& turns, process::Host& host, io::Transport& transport,
               const mvcc::Store& store, Directory directory, Rng rng);
  ~StateFetcher();

  // From the best of `sources` that answers (SourceRace) and has a state as of `at_least` or later.
  // Not while busy().
  void Begin(const std::vector<api::Url>& sources, Index at_least, std::uint64_t bytes_per_s,
             SnapshotRoom room = {});
  // Waits for the worker thread. Nothing may be called afterwards.
  void Stop() { worker_.reset(); }
  bool busy() const { return busy_; }
  bool receiving() const { return bytes_ > 0; }  // a source has begun to send its snapshot
  // The host that it fetches from; empty: none.
  std::string source() const { return source_ ? source_->url().host : std::string(); }
  const Counts& counts() const { return counts_; }
  void Step(Time now);
  Time NextDeadline() const {
    return std::min({race_.NextDeadline(), give_up_at_, paused_until_.value_or(kNever)});
  }
  // How it ended, once it has.
  std::optional<StatusOr<Fetched>> Take() { return std::exchange(result_, std::nullopt); }
  // Closes a fetched state, which may be null, and removes its directory. Not while busy().
  void Discard(std::shared_ptr<mvcc::Generation> state);

 private:
  // What the worker writes to. Only its thread touches it while it works.
  struct Target {
    std::unique_ptr<mvcc::KvEngine> engine;
    std::unique_ptr<mvcc::Generation> state;
    bool complete = false;
    Status status;
  };

  void ChooseSource(Time now);
  void Abandon();
  bool MayAsk() const;
  void Ask(Time now);
  void TakeAnswers(Time now);
  void TakePart(Time now, Time asked_at, StatePart part);
  void Pace(Time asked_at);
  void Write(StatePart part);
  static Status WriteRows(mvcc::KvEngine& engine, const std::vector<mvcc::KvEngine::Write>& rows);
  void Written();
  void End(StatusOr<Fetched> result);

  io::Turns& turns_;
  const mvcc::Store& store_;
  const Directory directory_;
  SourceRace race_;
  bool busy_ = false;
  bool wrote_ = false;  // since Begin
  Index at_least_;
  std::uint64_t bytes_per_s_ = 0;
  std::size_t part_bytes_ = 0;  // of the latest part
  FetchDepth depth_;
  std::optional<Time> paused_until_;    // the next question waits, to keep to the rate
  std::unique_ptr<SourceLink> source_;  // null during the race
  int losses_ = 0;                      // of its connection, as of the last step
  bool resumes_ = false;  // the next part is the first over a connection that was lost before
  std::optional<Status> refusal_;  // of this source: the next one is to be asked
  Time give_up_at_ = kNever;       // this source, if nothing comes until then
  StateQuestion next_;
  StatePart head_;                  // of what is fetched
  std::size_t bytes_ = 0;           // so far
  int writing_ = 0;                 // parts at the worker
  std::shared_ptr<Target> target_;  // of this source
  std::optional<StatusOr<Fetched>> result_;
  Counts counts_;
  std::unique_ptr<process::Host::Worker> worker_;  // dies before what it works on
};

}  // namespace coppice::node
