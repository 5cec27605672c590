#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <string>

#include "test/sim/checks/checks.h"

namespace coppice::sim {
namespace {

// LockChecker compares the lock calls and the observers with the holders that the log has had.
class LockChecker {
 public:
  LockChecker(const Evidence& evidence, Findings& findings, Coverage& coverage)
      : evidence_(evidence), findings_(findings), coverage_(coverage) {
    std::map<Revision, Kv> queue;  // by create revision
    for (const loadgen::Oracle::Mutation& done : evidence.oracle.mutations()) {
      if (!done.changed()) continue;
      for (const auto& change : evidence.oracle.model().At(done.after)) {
        if (!IsLockKey(change.kv.key)) continue;
        if (change.kv.version != 0) {
          queue[change.kv.create] = change.kv;
        } else if (change.prev) {
          queue.erase(change.prev->create);
          deletions_[change.prev->create] = &done;
        }
      }
      const Kv holder = queue.empty() ? Kv() : queue.begin()->second;
      if (holder != holders_.rbegin()->second) holders_[done.after] = holder;
    }
  }

  void CheckAcquisition(const LockCall& call) {
    const Kv& holder = HolderAt(call.revision);
    if (holder.lease != call.lease) {
      return Fail(call, "at its revision, the holder was " + Describe(holder));
    }
    coverage_.Add(holder.version == 1 ? "locks-acquired" : "locks-acquired-after-a-claim");
    const auto deletion = deletions_.find(holder.create);
    if (deletion == deletions_.end() || WasAskedFor(*deletion->second, call)) return;
    Fail(call,
         fmt::format("nobody asked for its deletion at revision {}", deletion->second->after));
  }

  void CheckObserver(const ObserveRecord& observer) {
    Revision told = 0;
    for (const ObserveRecord::Leader& leader : observer.leaders) {
      coverage_.Add("leaders-observed");
      auto next = holders_.upper_bound(told);
      while (next != holders_.end() && next->second.key.empty()) ++next;
      std::string wrong;
      if (leader.kv != HolderAt(leader.revision)) {
        wrong = "the leader was " + Describe(HolderAt(leader.revision));
      } else if (next == holders_.end() || next->first > leader.revision) {
        wrong = "it is nothing new";
      } else if (told != 0 && next->second != leader.kv && !Compacted(told, leader.at)) {
        wrong = "it has missed " + Describe(next->second);
      }
      told = leader.revision;
      if (wrong.empty()) continue;
      findings_.Add("K2", leader.at,
                    fmt::format("an observer at {} got {} at revision {}, but {}",
                                observer.endpoint, Describe(leader.kv), leader.revision, wrong));
    }
  }

 private:
  const Kv& HolderAt(Revision revision) const {
    return std::prev(holders_.upper_bound(revision))->second;
  }
  Time CommittedAt(Index index) const { return evidence_.committed_at[index.value() - 1]; }

  // A release with an unknown outcome may arrive at any later time.
  bool WasAskedFor(const loadgen::Oracle::Mutation& deletion, const LockCall& acquisition) const {
    const auto ends_lease = [&](const auto& end) { return end.revision == deletion.after; };
    const auto releases = [&](const auto& call) {
      return call->kind == LockCall::Kind::kRelease && call->lease == acquisition.lease &&
             call->sent <= CommittedAt(deletion.index) &&
             !(call->ok && call->end < acquisition.sent);
    };
    return std::ranges::any_of(evidence_.oracle.lease_ends(), ends_lease) ||
           std::ranges::any_of(evidence_.history.lock_calls, releases);
  }

  // Whether an observer that had reached `revision` may have fallen behind a compaction.
  bool Compacted(Revision revision, Time by) const {
    return std::ranges::any_of(evidence_.oracle.compactions(), [&](const auto& compaction) {
      return compaction.revision > revision && CommittedAt(compaction.index) <= by;
    });
  }

  void Fail(const LockCall& call, const std::string& why) {
    findings_.Add("K1", call.end,
                  fmt::format("lease {:x} got the lock from {} in [{}..{}] at revision {}, but {}",
                              call.lease, call.endpoint, call.sent, call.end, call.revision, why));
  }

  const Evidence& evidence_;
  Findings& findings_;
  Coverage& coverage_;
  std::map<Revision, Kv> holders_ = {{0, Kv()}};  // from each revision on; without a key: none
  std::map<Revision, const loadgen::Oracle::Mutation*> deletions_;  // by create revision
};

}  // namespace

void CheckLocks(const Evidence& evidence, Findings& findings, Coverage& coverage) {
  LockChecker checker(evidence, findings, coverage);
  for (const auto& call : evidence.history.lock_calls) {
    if (call->kind != LockCall::Kind::kAcquire) continue;
    call->ok ? checker.CheckAcquisition(*call) : coverage.Add("lock-calls-abandoned");
  }
  for (const auto& observer : evidence.history.observers) checker.CheckObserver(*observer);
}

}  // namespace coppice::sim
