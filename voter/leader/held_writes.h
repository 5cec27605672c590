#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/base/time.h"
#include "common/io/fair_queue.h"
#include "common/node/core/log.h"
#include "common/node/ports.h"
#include "common/replica/read_lease/footprint.h"

namespace coppice::voter {

// ProposalBatch is what one Raft step is to propose.
struct ProposalBatch {
  std::vector<node::Log::Input::Writes> writes;  // of clients
  std::vector<std::string> commands{};           // of the leader's own
  std::vector<std::string> control{};            // payloads of kControl entries
};

// HeldWrites keeps the leader's writes out of the log until the read leases that they may touch
// have ended. Other writes pass them. Each write is classified again in the step that proposes it.
//
// A full queue refuses a write of its largest consumer: the user who holds the most, then that
// user's fullest set of prefixes, then the connection. Writes leave in order of arrival, a slice in
// each turn. One that is withdrawn or past its deadline gets no outcome, because its I/O loop has
// answered it or is about to. Pure. Thread: the core loop's.
class HeldWrites {
 public:
  static constexpr std::size_t kWritesMax = 16384;
  static constexpr std::size_t kBytesMax = 64U << 20;
  // A turn looks at held writes until it reaches one of these.
  static constexpr std::size_t kTurnWrites = 256;
  static constexpr std::size_t kTurnBytes = 1U << 20;
  // Released writes that are not applied yet. They leave most of the log's capacity to others.
  static constexpr std::size_t kReleasedBytes = 8U << 20;

  struct Gate {
    replica::PrefixSet writable = 0;
    std::uint64_t generation = 0;  // LeaseAuthority::generation
  };
  using Classify = std::function<replica::Footprint(std::string_view payload)>;

  void BeginTurn() { turn_ = {}; }
  // Takes the writes that must wait out of `batch`, and adds those that need not wait any longer.
  // Returns the footprint of what `batch` proposes then.
  replica::Footprint Filter(Time now, Gate gate, const Classify& classify, ProposalBatch& batch);
  // Called after each step of the log, which then ends with `last`.
  void Progress(Index last, Index applied);
  // Returns whether Filter may let a held write pass: in the next turn, if TurnIsOver.
  bool IsDue(Gate gate) const;
  bool TurnIsOver() const { return turn_.writes >= kTurnWrites || turn_.bytes >= kTurnBytes; }
  // Moves all held writes to `batch`, marked as refused, at the end of the term.
  void Refuse(ProposalBatch& batch);
  // Drops those of the loop's writes that are still held.
  void Withdraw(int loop, std::span<const std::uint64_t> tokens);
  // Appends a WriteOutcome::Kind::kHeld for each of the loop's writes that has begun to wait.
  void TakeNotices(int loop, std::vector<node::WriteOutcome>& out);

  bool empty() const { return writes_.empty(); }
  std::size_t size() const { return writes_.size(); }
  replica::PrefixSet awaited() const { return awaited_; }
  // Where to record how long writes were held; it outlives this.
  void SetWaits(metrics::Histogram* waits) { waits_ = waits; }

 private:
  static constexpr int kOwnCommand = -1;  // nobody waits for it, and its source repeats it
  struct Write {
    int loop = kOwnCommand;
    node::WriteIntent intent;
    Time since = 0;
    std::uint64_t number = 0;  // in order of arrival
    replica::PrefixSet touches = 0;
    std::uint64_t generation = 0;  // of the gate, when it was classified

    // Small writes are rounded up, so that one limit bounds both their count and their bytes.
    std::size_t Weight() const;
  };
  struct Step;
  struct Slice {
    std::size_t writes = 0;
    std::size_t bytes = 0;
  };

  bool HasOpened(Gate gate) const;
  void Release(Step& step);
  static bool MayPass(Write& write, Step& step);
  void Admit(Write write, Step& step);
  void Hold(Write write);
  Write Forget(Write write);  // that has left `writes_`
  static void Give(Write write, node::Log::Input::Refusal refusal, ProposalBatch& batch);

  io::FairQueue<Write> writes_;
  std::map<std::pair<int, std::uint64_t>, std::uint64_t> numbers_;  // by loop and token
  std::uint64_t last_number_ = 0;
  std::array<std::size_t, replica::kLeasedPrefixesMax> waiting_{};  // writes, by slot
  replica::PrefixSet awaited_ = 0;                                  // the slots that have any
  std::map<int, std::vector<std::uint64_t>> notices_;               // tokens, by loop
  Gate tried_;
  bool unfinished_ = false;  // `tried_` may let more writes pass
  Slice turn_;
  std::size_t released_bytes_ = 0;  // since all released writes were last applied
  bool releasing_ = false;          // in the log's current step
  Index released_through_;
  metrics::Histogram* waits_ = nullptr;
};

}  // namespace coppice::voter
