#include "common/ui/page_sessions.h"

#include <gtest/gtest.h>

namespace coppice::ui {
namespace {

TEST(PageSessions, ALogoutEndsOnlyItsOwnTicket) {
  PageSessions sessions;
  const std::string one = sessions.Open("ann", "signed");
  const std::string two = sessions.Open("ann", "signed");
  EXPECT_EQ(sessions.Use("Bearer " + one), "signed");
  EXPECT_EQ(sessions.Use("signed"), "");
  sessions.Close(one);
  EXPECT_EQ(sessions.Use(one), "");
  EXPECT_EQ(sessions.Use(two), "signed");
}

TEST(PageSessions, AUserWhoFillsTheTableLosesOnlyItsOwnIdleSessions) {
  PageSessions sessions;
  const std::string other = sessions.Open("bob", "b");
  const std::string active = sessions.Open("ann", "a");
  const std::string idle = sessions.Open("ann", "a");
  for (std::size_t i = 0; i < PageSessions::kSessionsMax; ++i) {
    sessions.Open("ann", "a");
    ASSERT_EQ(sessions.Use(active), "a");
  }
  EXPECT_EQ(sessions.Use(idle), "");
  EXPECT_EQ(sessions.Use(other), "b");
}

}  // namespace
}  // namespace coppice::ui
