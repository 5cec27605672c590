#include "common/auth/sessions.h"

#include <gtest/gtest.h>

#include "common/auth/change.h"

namespace coppice::auth {
namespace {

TEST(Sessions, AnUnusedOneExpiresTwoTicksAfterItsTtlAndIsNotRevived) {
  Sessions sessions{.step = TickSeconds(80)};
  const std::uint64_t idle = sessions.NewSession(1);
  const std::uint64_t busy = sessions.NewSession(2);
  while (sessions.IsLive(idle)) sessions = sessions.AfterTick(80, {busy});
  EXPECT_EQ(sessions.clock, 100U);
  sessions = sessions.AfterTick(3600, {idle, busy});
  EXPECT_FALSE(sessions.IsLive(idle));
  EXPECT_TRUE(sessions.IsLive(busy));
  while (sessions.IsLive(busy)) sessions = sessions.AfterTick(80, {});
  EXPECT_TRUE(sessions.renewed.empty());
}

TEST(Sessions, AFullTableStillRenewsThoseInIt) {
  Sessions sessions = Sessions().AfterTick(8, {});
  std::vector<std::uint64_t> used;
  for (std::uint64_t id = 1; id <= kRenewedSessionsMax; ++id) used.push_back(id);
  sessions = sessions.AfterTick(8, used).AfterTick(8, {0, kRenewedSessionsMax});
  EXPECT_EQ(sessions.renewed.size(), kRenewedSessionsMax);
  EXPECT_EQ(sessions.LastUse(0), 0U);
  EXPECT_EQ(sessions.LastUse(kRenewedSessionsMax), 2U);
}

TEST(Sessions, OneThatALoginMayContinueOutlivesTheNextTick) {
  for (const std::uint32_t ttl : {1U, 2U, 80U, 300U}) {
    Sessions sessions{.step = TickSeconds(ttl)};
    const std::uint64_t session = sessions.NewSession(1);
    for (int i = 0; i < 3; ++i) {
      ASSERT_TRUE(sessions.CanContinue(session, ttl));
      sessions = sessions.AfterTick(ttl, {session});
    }
    while (sessions.CanContinue(session, ttl)) sessions = sessions.AfterTick(ttl, {});
    EXPECT_TRUE(sessions.IsLive(session));
    EXPECT_GT(sessions.clock - sessions.LastUse(session), ttl);
  }
}

TEST(Sessions, ALoginDoesNotContinueOneThatWasNeverRenewed) {
  Sessions sessions{.step = TickSeconds(80)};
  const std::uint64_t session = sessions.NewSession(1);
  sessions = sessions.AfterTick(80, {}).AfterTick(80, {});
  EXPECT_TRUE(sessions.IsLive(session));
  EXPECT_FALSE(sessions.CanContinue(session, 80));
}

}  // namespace
}  // namespace coppice::auth
