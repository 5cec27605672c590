#pragma once

#include <cstdint>
#include <optional>

#include "common/base/due_queue.h"
#include "common/base/metrics.h"
#include "proxy/pool/pool.h"
#include "proxy/requests/member_calls.h"
#include "proxy/requests/trip.h"
#include "proxy/routing/hedge_policy.h"

namespace coppice::proxy {

// Hedger decides which of a proxy loop's late reads are also sent to other backends. It ejects
// a backend that keeps losing such races, and probes it until it is fast again (ADR 0018). Reads
// are named by their groups' slots. Thread: its loop's.
class Hedger {
 public:
  // `pool` need not be constructed yet.
  Hedger(const HedgeOptions& options, Pool& pool)
      : policy_(options), costly_policy_(options), pool_(pool) {}
  void AddMetrics(metrics::Registry& registry);

  // A read that may be hedged was sent; its attempt has ended.
  void Sent(Time now, std::uint32_t slot, const Want& want) {
    const Micros delay = PolicyOf(want).Sent(now, want.mode);
    // A costly read is never hedged early just to compare two backends.
    late_.Add(slot, now + (want.costly ? costly_policy_.Delay(want.mode) : delay));
  }
  // The same for a lease keep-alive. Its hedge reaches the leader through another node, in case the
  // direct link is congested or cut. It needs no budget, because the lease would be lost.
  void SentKeepAlive(Time now, std::uint32_t slot, BackendId backend);
  void Remove(std::uint32_t slot) { late_.Remove(slot); }

  // Takes out a read that is late, for Hedge.
  std::optional<std::uint32_t> TakeLate(Time now) { return late_.TakeDue(now); }
  Time NextDeadline() const { return late_.next(); }
  // Returns the backend to which the caller must send the hedge. The read may become late again.
  std::optional<BackendId> Hedge(Time now, std::uint32_t slot, const Want& want, Attempt& attempt);
  // Returns true if the answer of `winner` has ejected `attempt.backend`.
  bool Answered(Time now, const Want& want, const Attempt& attempt, BackendId winner,
                bool by_lease);
  // Sends the probes that are due. `nodes` and this outlive their answers.
  void Probe(Voters& nodes);

  Micros UsualLatency(ReadMode mode) const { return policy_.Usual(mode); }

 private:
  class ProbeReplier;

  Time HedgeDue(Time now, const Want& want, const Attempt& attempt,
                std::optional<BackendId> target);
  bool LostRace(Time now, ReadMode mode, Backend& loser);
  void Probed(Time now, NodeId node, bool timely);
  HedgePolicy& PolicyOf(const Want& want) { return want.costly ? costly_policy_ : policy_; }

  HedgePolicy policy_;
  HedgePolicy costly_policy_;  // costly reads have their own usual latency and budget
  Pool& pool_;
  DueQueue late_;  // reads that are with one backend, by when they are late
  metrics::Counter* hedged_ = nullptr;
  metrics::Counter* hedges_won_ = nullptr;
  metrics::Counter* ejected_ = nullptr;
  metrics::Counter* readmitted_ = nullptr;
};

}  // namespace coppice::proxy
