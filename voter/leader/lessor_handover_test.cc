// Three lessors that share a log and take turns to lead.

#include <gtest/gtest.h>

#include <array>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/harness.h"
#include "voter/leader/testing/lease_voter.h"

namespace coppice::voter {
namespace {

// Fails the test if a lease is revoked before the time that its client was promised.
class LessorHandover : public ::testing::Test {
 protected:
  static constexpr Micros kTick = 100 * kMillisecond;
  static constexpr std::size_t kNobody = 3;

  LessorHandover() {
    for (std::size_t voter = 0; voter < lessors_.size(); ++voter) Restart(voter);
    Pass(2 * kSecond);
  }

  void Restart(std::size_t voter) {
    lessors_[voter] = std::make_unique<LeaseVoter>(store_.store(), kSecond, kSecond);
  }
  void Elect(std::size_t voter) {
    leader_ = voter;
    Pass(kTick);
    ++term_;
  }
  void LeadInTurn(Micros duration) {
    Elect((leader_ + 1) % lessors_.size());
    Pass(duration - kTick);
  }
  void Grant(std::int64_t id, std::int64_t ttl) {
    Apply(mvcc::LeaseGrantOp{id, ttl});
    promised_[id] = now_ + ttl * kSecond;
  }
  void GrantRenewed(std::int64_t count, std::int64_t ttl) {
    for (std::int64_t id = 1; id <= count; ++id) Grant(id, ttl);
    renewed_ = count;
    renew_ticks_ = ttl * kSecond / 3 / kTick;
  }
  void Renew(std::int64_t id) {
    const Lessor::Question question{.call = {0, static_cast<std::uint64_t>(id)},
                                    .id = id,
                                    .renew = true,
                                    .confirmed_at = now_ + kTick};
    lessors_[leader_]->Ask({&question, 1});
  }
  void Pass(Micros duration) {
    for (const Time end = now_ + duration; now_ < end;) {
      for (auto id = 1 + now_ / kTick % renew_ticks_; id <= renewed_; id += renew_ticks_) Renew(id);
      Tick();
    }
  }

  std::array<std::unique_ptr<LeaseVoter>, kNobody> lessors_;
  std::size_t leader_ = 0;
  std::size_t skips_entries_ = kNobody;
  std::map<std::int64_t, Micros> late_;  // of the revoked leases
  int checkpoints_ = 0;

 private:
  void Tick() {
    now_ += kTick;
    if (leader_ != kNobody) confirmed_at_ = now_;
    for (std::size_t voter = 0; voter < lessors_.size(); ++voter) {
      lessors_[voter]->SetAppliedTerm(Term(term_));
      lessors_[voter]->Step(now_, voter == leader_, confirmed_at_, out_);
    }
    for (const std::string& bytes : std::exchange(out_.commands, {})) {
      mvcc::Command command;
      ASSERT_TRUE(mvcc::DecodeCommand(bytes, command));
      Apply(std::move(command));
    }
    for (const Lessor::Answer& answer : std::exchange(out_.answers, {})) {
      if (answer.kind != Lessor::Answer::Kind::kLives) continue;
      promised_[static_cast<std::int64_t>(answer.call.token)] = now_ + answer.ttl * kSecond;
    }
  }
  void Apply(mvcc::Command command) {
    std::vector<mvcc::Command> commands;
    commands.push_back(std::move(command));
    const mvcc::ApplyOutput applied = store_.Apply(std::move(commands));
    for (std::size_t voter = 0; voter < lessors_.size(); ++voter) {
      if (voter != skips_entries_) lessors_[voter]->Applied(now_, applied.leases, out_);
    }
    for (const auto& [kind, lease] : applied.leases) {
      if (kind == mvcc::LeaseChange::Kind::kRevoked) {
        late_[lease.id] = now_ - promised_[lease.id];
        EXPECT_GE(late_[lease.id], 0) << "lease " << lease.id << " expired early";
      } else if (lease.remaining != 0) {
        ++checkpoints_;
      }
    }
  }

  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  Lessor::Output out_;
  Time now_ = 100 * kSecond;
  Time confirmed_at_ = 0;
  std::uint64_t term_ = 1;
  std::int64_t renewed_ = 0;  // the leases up to this ID are renewed three times per TTL
  std::int64_t renew_ticks_ = 1;
  std::map<std::int64_t, Time> promised_;
};

TEST_F(LessorHandover, AnAbandonedLeaseIsLateByAtMostItsTtlAndSixSeconds) {
  Rng rng(1);
  for (std::int64_t id = 1; id <= 300; ++id) {
    const std::int64_t ttl = rng.Between(2, 60);
    const Micros term_max = rng.Between(2, ttl + 2) * kSecond;
    const Micros term_min = rng.Chance(0.5) ? term_max : 2 * kSecond;
    Grant(id, ttl);
    for (auto renewals = rng.Below(6); renewals > 0; --renewals) {
      if (rng.Chance(0.5)) LeadInTurn(2 * kSecond);
      Renew(id);
      Pass(rng.Between(1, term_max));
    }
    for (int terms = 0; terms < 100 && !late_.contains(id); ++terms) {
      LeadInTurn(rng.Between(term_min, term_max));
    }
    ASSERT_TRUE(late_.contains(id)) << id;
    ASSERT_LE(late_[id], (ttl + 6) * kSecond) << id;
  }
}

TEST_F(LessorHandover, ALeaseExpiresThoughEveryLeaderCrashes) {
  Grant(1, 100);
  for (int terms = 0; terms < 25; ++terms) {
    Restart(leader_);
    LeadInTurn(8 * kSecond);
  }
  EXPECT_TRUE(late_.contains(1));
}

TEST_F(LessorHandover, ALeaseExpiresThoughTheOnlyVoterKeepsRestarting) {
  Grant(1, 20);
  for (int terms = 0; terms < 20; ++terms) {
    Restart(0);
    Elect(0);
    Pass(4 * kSecond);
  }
  EXPECT_TRUE(late_.contains(1));
}

TEST_F(LessorHandover, OccasionalChangesCheckpointNoRenewedLease) {
  GrantRenewed(100, 20);
  Pass(30 * kSecond);
  for (int terms = 0; terms < 5; ++terms) LeadInTurn(15 * kSecond);
  EXPECT_EQ(checkpoints_, 0);
}

TEST_F(LessorHandover, FrequentChangesCheckpointARenewedLeaseAtMostOncePerTtl) {
  GrantRenewed(100, 20);
  for (int terms = 0; terms < 50; ++terms) LeadInTurn(2 * kSecond);
  EXPECT_LE(checkpoints_, 100 * 5);
  EXPECT_TRUE(late_.empty());
}

TEST_F(LessorHandover, EarlyCheckpointsAreRateLimitedAndReachEveryLease) {
  GrantRenewed(3000, 12);
  Grant(5000, 12);
  for (int terms = 0; terms < 30; ++terms) {
    LeadInTurn(2 * kSecond);
    ASSERT_LE(std::exchange(checkpoints_, 0), 200 + 1);
  }
  EXPECT_EQ(late_.size(), 1U);
  EXPECT_TRUE(late_.contains(5000));
}

TEST_F(LessorHandover, TimeWithoutALeaderDoesNotCount) {
  Grant(1, 20);
  Pass(12 * kSecond);
  Elect(kNobody);
  Pass(60 * kSecond);
  Elect(1);
  Pass(7 * kSecond);
  EXPECT_TRUE(late_.empty());
  Pass(2 * kSecond);
  EXPECT_TRUE(late_.contains(1));
}

TEST_F(LessorHandover, ASnapshotMayHideARenewalBetweenTwoCheckpoints) {
  Grant(1, 20);
  Pass(12 * kSecond);
  skips_entries_ = 1;
  Renew(1);
  Pass(12 * kSecond);
  skips_entries_ = kNobody;
  lessors_[1]->SnapshotInstalled();
  LeadInTurn(12 * kSecond);
  EXPECT_TRUE(late_.contains(1));
}

}  // namespace
}  // namespace coppice::voter
