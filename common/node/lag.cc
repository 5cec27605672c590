#include "common/node/lag.h"

#include <algorithm>

#include "common/base/mutant.h"

namespace coppice::node {
namespace {

// A known error counts at once. Any other stall must last, so that a slow disk is none.
Trouble DecideTrouble(const LagEvidence& in) {
  if (in.log_full) return Trouble::kLogFull;
  if (in.apply_fails) return Trouble::kApplyFails;
  if (in.etcd_unreachable) return Trouble::kEtcdUnreachable;
  if (in.lag.etcd_standstill >= LagVerdict::kStandstillMax) return Trouble::kAwaitsEtcd;
  if (in.lag.standstill >= LagVerdict::kStandstillMax) {
    return in.needs_snapshot ? Trouble::kAwaitsSnapshot : Trouble::kStandstill;
  }
  const bool recovers = in.before == Trouble::kSlow;
  return in.lag.trailing >= (recovers ? LagVerdict::kRecovered : LagVerdict::kTrailingMax)
             ? Trouble::kSlow
             : Trouble::kNone;
}

// Further writes would only queue. A burst of large ones must not fail the small ones.
LagVerdict::Admits DecideAdmission(const LagEvidence& in) {
  using enum LagVerdict::Admits;
  if (in.stuck) return kNone;
  if (in.overflow_bytes == 0) return kAll;
  return in.lag.wait < in.election_timeout ? kSmall : kNone;
}

// Leading may be what makes a voter slow, unless it is still applying what came before its term.
LagVerdict::HandOver DecideHandOver(const LagEvidence& in, Trouble trouble) {
  using enum LagVerdict::HandOver;
  if (in.lag.slow_for < 2 * in.election_timeout) return kNo;
  return trouble != Trouble::kNone && !in.applied_in_term ? kAtOnce : kAfterBackoff;
}

std::uint64_t SpareDiskBytes(const LagEvidence& in) {
  return in.log_free_bytes - std::min(in.log_free_bytes, LagVerdict::kDiskReserveBytes);
}

// The backlog leaves space for either way out of it. Applying it may take as much space again, and
// only then can the log be truncated. A snapshot's space is not kept if it would never fit.
bool TakesEntries(const LagEvidence& in) {
  if (COPPICE_MUTANT(kSlowVoterUncounted) && in.lag.wait_max >= in.election_timeout / 2) {
    return in.leads;
  }
  if (in.leads) return true;
  const std::uint64_t spare = SpareDiskBytes(in);
  if (in.overflow_bytes > spare) return false;
  if (COPPICE_MUTANT(kFullFollowerIsDeaf)) return true;
  const std::uint64_t snapshot = in.store_bytes - std::min(in.store_bytes, in.fetched_bytes);
  return snapshot <= spare || snapshot - spare > in.overflow_bytes;
}

// A snapshot must be worth its transfer, unless commits may be waiting for this follower. Then it
// may not learn that it trails, because a new leader answers no ReadIndex round before it commits.
bool SkipsAhead(const LagEvidence& in, bool takes_entries) {
  const bool pays =
      !in.leads && in.lag.trailing >= in.election_timeout && in.overflow_bytes > in.store_bytes;
  if (COPPICE_MUTANT(kFullFollowerIsDeaf)) {
    return pays && in.store_bytes + in.overflow_bytes < SpareDiskBytes(in) / 2;
  }
  return takes_entries ? pays : in.lag.wait_max >= in.election_timeout;
}

}  // namespace

const char* Describe(Trouble trouble) {
  switch (trouble) {
    case Trouble::kNone:
      break;
    case Trouble::kSlow:
      return "this node applies entries too slowly, and is seconds behind the others";
    case Trouble::kLogFull:
      return "the disk of the Raft log is full";
    case Trouble::kApplyFails:
      return "what is committed cannot be applied: the log says why";
    case Trouble::kEtcdUnreachable:
      return "the attached etcd cannot be reached";
    case Trouble::kAwaitsEtcd:
      return "etcd is not being followed: see `coppicectl attach status`";
    case Trouble::kAwaitsSnapshot:
      return "this node is waiting for a snapshot: see its log";
    case Trouble::kStandstill:
      return "this node is behind, and has stopped applying entries";
  }
  return nullptr;
}

LagVerdict DecideLag(const LagEvidence& in) {
  const Trouble trouble = DecideTrouble(in);
  const bool takes_entries = TakesEntries(in);
  return {trouble, DecideAdmission(in), DecideHandOver(in, trouble), SkipsAhead(in, takes_entries),
          takes_entries};
}

}  // namespace coppice::node
