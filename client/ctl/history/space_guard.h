#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "client/ctl/history/space_probe.h"

namespace coppice::ctl {

// SpaceGuard stops a recovery before any member would raise NOSPACE, which refuses every client's
// puts. It rereads the members' sizes between transactions. A member that stops answering keeps its
// last reading, and all later writes count against that. Thread: one; calls block.
class SpaceGuard {
 public:
  // Until this is called, everything is admitted.
  void Start(SpaceProbes probes, std::span<const KeyRepair> plan);

  // The smallest unused part of a member's quota, counting etcd's free pages as unused.
  std::int64_t QuotaLeft() const;
  bool Fits(std::span<const KeyRepair> repairs) const;

  // Waits until the batch fits, or shortens it unless `atomic`. Fails if neither helps.
  Outcome Admit(std::span<KeyRepair>& batch, bool atomic);
  // Records that the batch admitted last may have been written, at or before `revision`.
  void Charge(Revision revision);

 private:
  struct Member {
    std::unique_ptr<SpaceProbe> probe;
    std::map<SpaceKind, SpaceBudget> budgets{};
    Time read_at = 0;  // when the next reading is due
    Time scrape_at = 0;
    std::uint64_t admitted_bytes = 0;  // of keys and values, since the last reading
    bool silent = false;               // The last reading failed.
  };

  void Observe(Member& member, Time now) const;
  // Takes the readings that are due by time or by bytes written, and those of the members for which
  // `batch` is a close fit.
  void Refresh(std::span<const KeyRepair> batch);
  // Says why `batch` cannot be written. If `patient`, ignores what a later reading may resolve.
  Outcome Refusal(std::span<const KeyRepair> batch, bool patient) const;

  std::vector<Member> members_;
  std::int64_t leaf_bytes_ = 0;
  std::vector<std::pair<SpaceBudget*, std::int64_t>> admitted_;  // with the cost
};

}  // namespace coppice::ctl
