#include "proxy/grpc_proxy/resolver_lease.h"

#include <gtest/gtest.h>

namespace coppice::proxy {
namespace {

struct ResolverLeaseTest : ::testing::Test {
  using Call = ResolverLease::Call;
  using Event = ResolverLease::Event;

  // Waits for the next call, and answers it.
  Event Answer(Call expected, const ResolverLease::Answer& answer = {}) {
    now = std::max(now, lease.NextDeadline());
    EXPECT_EQ(lease.Take(now), expected);
    EXPECT_EQ(lease.Take(now), std::nullopt);
    return lease.OnAnswer(now, answer);
  }
  void Register(std::int64_t id = 7) {
    Answer(Call::kGrant, {OkStatus(), id, 6});
    EXPECT_EQ(Answer(Call::kPut), Event::kRegistered);
    EXPECT_EQ(lease.id(), id);
  }

  const ResolverLease::Answer unavailable{MakeStatus(StatusCode::kUnavailable, "no leader")};
  ResolverLease lease;
  Time now = kSecond;
};

TEST_F(ResolverLeaseTest, RenewsThreeTimesPerGrantedTtl) {
  Register();
  EXPECT_EQ(lease.Take(now), std::nullopt);
  Answer(Call::kRenew, {OkStatus(), 7, 6});
  EXPECT_EQ(now, 3 * kSecond);
  EXPECT_EQ(lease.NextDeadline(), 5 * kSecond);
}

TEST_F(ResolverLeaseTest, RetriesAFailedCallAfterAPauseAndKeepsTheLease) {
  EXPECT_EQ(Answer(Call::kGrant, unavailable), Event::kFailed);
  EXPECT_EQ(lease.NextDeadline(), now + ResolverLease::kRetryPause);
  Register();
  EXPECT_EQ(Answer(Call::kRenew, unavailable), Event::kFailed);
  EXPECT_EQ(Answer(Call::kRenew, {OkStatus(), 7, 6}), Event::kNone);
}

TEST_F(ResolverLeaseTest, RegistersAgainWhenTheLeaseIsGone) {
  Register();
  EXPECT_EQ(Answer(Call::kRenew, {OkStatus(), 7, 0}), Event::kLost);
  Answer(Call::kGrant, {OkStatus(), 8, 6});
  EXPECT_EQ(Answer(Call::kPut, {MakeStatus(StatusCode::kNotFound, "")}), Event::kLost);
  Register(9);
}

TEST_F(ResolverLeaseTest, RevokesAfterTheCallInFlight) {
  Answer(Call::kGrant, {OkStatus(), 7, 6});
  EXPECT_EQ(lease.Take(now), Call::kPut);
  lease.Stop(now);
  EXPECT_EQ(lease.Take(now), std::nullopt);
  lease.OnAnswer(now, {});
  Answer(Call::kRevoke, unavailable);
  EXPECT_FALSE(lease.Stopped(now));
  Answer(Call::kRevoke);
  EXPECT_TRUE(lease.Stopped(now));
}

TEST_F(ResolverLeaseTest, StopsAtOnceWithoutALease) {
  EXPECT_EQ(lease.Take(now), Call::kGrant);
  lease.Stop(now);
  EXPECT_TRUE(lease.Stopped(now));
  lease.OnAnswer(now, {OkStatus(), 7, 6});
  EXPECT_EQ(lease.Take(now), std::nullopt);
}

TEST_F(ResolverLeaseTest, GivesUpOnAnUnansweredRevocation) {
  Register();
  lease.Stop(now);
  EXPECT_EQ(lease.Take(now), Call::kRevoke);
  EXPECT_EQ(lease.NextDeadline(), now + ResolverLease::kStopWaitMax);
  EXPECT_TRUE(lease.Stopped(lease.NextDeadline()));
}

}  // namespace
}  // namespace coppice::proxy
