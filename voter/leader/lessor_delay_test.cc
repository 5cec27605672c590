// The lessor with a log that commits late, and loses proposals.

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/leases.h"
#include "common/mvcc/testing/harness.h"
#include "voter/leader/testing/lease_voter.h"

namespace coppice::voter {
namespace {

// One lease. `log_` has the entries that are proposed and not applied.
class SlowLog {
 public:
  static constexpr std::int64_t kTtl = 12;
  static constexpr Micros kTimeout = kSecond;

  SlowLog() {
    log_.push_back(mvcc::EncodeCommand(mvcc::LeaseGrantOp{1, kTtl}));
    Step();
    ApplyNext();
  }

  void Step() {
    if (confirms_ && inherited_ == 0) confirmed_at_ = now_;
    lessor_->Step(now_, true, confirmed_at_, out_);
    for (std::string& command : std::exchange(out_.commands, {})) {
      if (!loses_) log_.push_back(std::move(command));
    }
    TakeAnswers();
  }
  void Pass(Micros duration) {
    for (const Time end = now_ + duration; now_ < end;) {
      now_ += 100 * kMillisecond;
      Step();
    }
  }
  void Renew() {
    const Lessor::Question question{
        .id = 1, .renew = true, .confirmed_at = confirmed_at_, .deadline = now_ + 60 * kSecond};
    lessor_->Ask({&question, 1});
    Step();
  }
  void ApplyNext() {
    std::vector<mvcc::Command> commands(1);
    ASSERT_TRUE(mvcc::DecodeCommand(log_.front(), commands[0]));
    log_.pop_front();
    if (inherited_ > 0) --inherited_;
    lessor_->Applied(now_, store_.Apply(std::move(commands)).leases, out_);
    TakeAnswers();
  }
  void ApplyAll() {
    while (!log_.empty()) ApplyNext();
  }
  // The next leader has the first `kept` entries, and is confirmed once it has applied them.
  void Crash(std::size_t kept) {
    log_.resize(kept);
    inherited_ = kept;
    now_ += kMillisecond;
    lessor_ = std::make_unique<LeaseVoter>(store_.store(), kTimeout);
    Step();
  }
  // How long the lease would last under a leader that starts from what is applied; 0: it is gone.
  Micros Logged() {
    mvcc::Lease lease;
    const bool found = mvcc::FindLease(store_.View(), 1, lease);
    store_.store().Quiesce(0, true);
    if (!found) return 0;
    return (lease.remaining == 0 ? kTtl : lease.remaining) * kSecond;
  }
  Micros Promised() const { return promised_until_ - now_; }

  std::deque<std::string> log_;
  bool loses_ = false;
  bool confirms_ = true;
  int renewed_ = 0;
  int sent_back_ = 0;

 private:
  void TakeAnswers() {
    for (const Lessor::Answer& answer : std::exchange(out_.answers, {})) {
      sent_back_ += answer.kind == Lessor::Answer::Kind::kAskAgain ? 1 : 0;
      if (answer.kind != Lessor::Answer::Kind::kLives) continue;
      ++renewed_;
      promised_until_ = now_ + answer.ttl * kSecond;
    }
  }

  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  std::unique_ptr<LeaseVoter> lessor_ = std::make_unique<LeaseVoter>(store_.store(), kTimeout);
  Lessor::Output out_;
  Time now_ = 100 * kSecond;
  Time confirmed_at_ = 0;
  Time promised_until_ = 0;
  std::size_t inherited_ = 0;  // entries of earlier leaders in `log_`
};

class LessorDelay : public ::testing::Test, protected SlowLog {
 protected:
  // Leaves a duplicate of an answered renewal in the log, and a newer checkpoint behind it.
  void CheckpointBehindADuplicate() {
    Pass(7 * kSecond);
    ApplyAll();
    Renew();
    Pass(kSecond);
    ASSERT_EQ(log_.size(), 2U);
    ApplyNext();
    ASSERT_EQ(renewed_, 1);
    Pass(7 * kSecond);
    ASSERT_EQ(log_.size(), 2U);
  }
};

TEST_F(LessorDelay, ADuplicateRenewalDoesNotHideANewerCheckpoint) {
  CheckpointBehindADuplicate();
  ApplyNext();
  Renew();
  ApplyNext();
  EXPECT_GE(Logged(), Promised());
  ApplyAll();
  EXPECT_EQ(renewed_, 2);
  EXPECT_EQ(Logged(), kTtl * kSecond);
}

TEST_F(LessorDelay, ADuplicateRenewalDoesNotAnswerALaterOne) {
  CheckpointBehindADuplicate();
  Renew();
  ApplyNext();
  EXPECT_EQ(renewed_, 1);
  ApplyAll();
  EXPECT_EQ(renewed_, 2);
}

TEST_F(LessorDelay, LostProposalsDoNotHoldUpALaterRenewal) {
  loses_ = true;
  Pass(7 * kSecond);
  Renew();
  Pass(5 * kSecond);
  loses_ = false;
  Pass(kSecond);
  ApplyAll();
  ASSERT_EQ(renewed_, 1);
  loses_ = true;
  Pass(7 * kSecond);
  loses_ = false;
  Renew();
  while (!log_.empty()) {  // no time passes
    ApplyNext();
    Step();
  }
  EXPECT_EQ(renewed_, 2);
}

TEST_F(LessorDelay, ANewLeaderWritesNoCheckpointBeforeItHasAppliedEarlierRenewals) {
  Pass(7 * kSecond);
  ApplyAll();
  Renew();  // the old leader may have applied and answered it
  Crash(1);
  Pass(5 * kSecond);
  ApplyAll();
  EXPECT_GE(Logged(), (kTtl - 5) * kSecond);
}

TEST_F(LessorDelay, ALeaderThatMayBeDeposedDoesNotAnswerAWaitingRenewal) {
  Pass(7 * kSecond);
  Renew();
  confirms_ = false;
  Pass(3 * kSecond);
  ApplyAll();
  EXPECT_EQ(renewed_, 0);
  EXPECT_EQ(sent_back_, 1);
}

TEST(LessorSchedules, NoneShortensAConfirmedTtl) {
  int renewed = 0;
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    Rng rng(seed);
    SlowLog world;
    for (int step = 0; step < 200 && world.Logged() > 0; ++step) {
      world.loses_ = rng.Chance(0.1);
      if (rng.Chance(0.3)) world.Pass(static_cast<Micros>(1 + rng.Below(4)) * kSecond);
      if (rng.Chance(0.4)) world.Renew();
      if (rng.Chance(0.02)) world.Crash(rng.Below(world.log_.size() + 1));
      while (!world.log_.empty() && rng.Chance(0.5)) {
        world.ApplyNext();
        ASSERT_GE(world.Logged(), world.Promised()) << "seed " << seed << ", step " << step;
      }
    }
    renewed += world.renewed_;
  }
  EXPECT_GT(renewed, 1000);
}

}  // namespace
}  // namespace coppice::voter
