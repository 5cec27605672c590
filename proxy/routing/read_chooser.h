#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "common/base/consistency.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// Want is what routing needs to know about a request.
struct Want {
  bool leader = false;  // a write or an administrative request
  ReadMode mode = ReadMode::kLinearizable;
  Micros max_staleness = -1;  // -1: unbounded
  Revision min_revision = 0;
  std::optional<std::uint64_t> hash{};  // it is placed by this, as a watch is
  NodeId node{};                        // this node and no other; 0: any
  bool backup = false;
  bool costly = false;         // a read, as ReadCosts predicts
  Revision own_revision = 0;   // only a node that is known to have it
  Revision seen_revision = 0;  // preferably no node that is behind and lacks it
  bool require_leader = false;
};

// A ready backend may get any read, which waits there for its ReadIndex round. One that is not
// ready gets only the reads whose consistency it already meets, or those that can wait at the
// leader of an attached cluster.
bool MayServe(const Backend& backend, const Want& want);

// ReadChooser picks the backend for a read (ADR 0018). It gives each backend a weight, and takes
// the one with the fewest reads in flight for its weight:
//
// - Light load stays on the first backends of the best tier, whose reads then share ReadIndex
//   rounds. Once one of them is loaded, the whole tier has weight. For costly reads it always has.
// - The next tier gains weight as the one before it approaches its limit, so it takes the excess.
// - If all backends with weight have used up their grants, the first with room gets the read,
//   unless that is the leader and it is busy.
// - A backend that is behind leaves the reads that it would answer too old to others of its tier.
//
// Pure. Thread: its loop's.
class ReadChooser {
 public:
  static constexpr int kBatch = 64;  // cheap reads that follow one choice, and so share a packet

  explicit ReadChooser(const BackendTable& table) : table_(table) {}

  void BeginTurn() { batch_left_ = 0; }
  // Returns a backend without room if the read should wait. `avoid` has just refused or lost the
  // read, and is chosen only if there is no other.
  std::optional<BackendId> Choose(const Want& want, std::optional<BackendId> avoid = {});

  // A far backend with room, for a read that has `waited` longer than that one would take.
  std::optional<BackendId> ChooseFar(const Want& want, Micros waited) const;
  // The best backend, ready or not, that has been heard from since then.
  std::optional<BackendId> ChooseHeardSince(const Want& want, Time since) const;
  // The backend for a late read that is at `first` and `second`, with or without room.
  std::optional<BackendId> ChooseForHedge(const Want& want, BackendId first,
                                          BackendId second) const;
  // A fresh backend. If there is none, as without a quorum, the one that has applied the most.
  std::optional<BackendId> ChooseForBackup(std::optional<BackendId> avoid);

  // Shares cheap reads among the whole best tier, without waiting for a report of load.
  void Widen();
  // Whether cheap reads are shared among several backends.
  bool spreading() const { return width_ > 1; }
  // How often a choice went past the preferred backends, and how often the next one did not.
  std::uint64_t spilled() const { return spilled_; }
  std::uint64_t came_back() const { return came_back_; }
  // Whether the last choice was a busy backend, and no learner had time to spare.
  bool overflowed() const { return overflowed_; }
  // Whether another learner would have helped since the last call.
  bool TakeLackOfRoom() { return std::exchange(lacks_room_, false); }

 private:
  struct Candidate {
    const Backend* backend = nullptr;
    double weight = 0;
  };

  const Backend* Pick(const Want& want, std::optional<BackendId> avoid);
  BackendId Relieve(const Backend& behind, const Want& want, std::optional<BackendId> avoid) const;
  std::span<Candidate> TierAt(std::size_t begin);
  static double MeanUtilization(std::span<const Candidate> tier, bool costly = false);
  void AdjustWidth();
  void Weigh(bool costly);
  const Candidate* LeastLoaded(bool costly);
  void Record(const Candidate& chosen, bool costly);

  const BackendTable& table_;
  std::vector<Candidate> candidates_;  // of the current choice, in order, all of the same health
  std::size_t width_ = 1;              // how many of the best tier share cheap reads
  Time narrow_at_ = 0;
  const Backend* batch_ = nullptr;
  int batch_left_ = 0;
  bool all_full_ = false;  // when the batch began
  std::uint64_t draw_ = 0;
  std::uint64_t spilled_ = 0;
  std::uint64_t came_back_ = 0;
  bool spilling_ = false;
  bool overflowed_ = false;
  bool lacks_room_ = false;
};

}  // namespace coppice::proxy
