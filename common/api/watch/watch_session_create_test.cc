#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/api/testing/watch_session_fixture.h"
#include "common/api/watch/creation_burst.h"

namespace coppice::api {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr Revision kRecent = 9;

class AnnouncedWatch : public WatchSessionTest {
 protected:
  AnnouncedWatch() { Start(); }

  void Ask(const CreateFields& fields) {
    session_->OnMessage(now_, CreateMessage(fields), kRecent);
  }
  void AdmitAll(const Status& status = OkStatus()) {
    for (const auto& admission : session_->TakeAdmissions()) {
      session_->OnAdmitted(now_, admission.ticket, status, 10);
    }
  }
};

TEST_F(AnnouncedWatch, IsCreatedAtOnceButOpensOnlyWhenAdmitted) {
  Ask({.start = 10});
  Ask({.start = 3});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = kRecent, .id = 0, .created = true},
                                       Response{.header = kRecent, .id = 1, .created = true}));
  for (const auto& entry : source_.entries) EXPECT_FALSE(entry.open);
  AdmitAll();
  EXPECT_THAT(out_.Take(), IsEmpty());
  source_.Emit(1, 4, {"event"});
  session_->Poll(now_);
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 4, .id = 1, .events = 1}));
}

TEST_F(AnnouncedWatch, NeedsAStartThatTheRecentRevisionReaches) {
  Ask({.start = 0});
  EXPECT_THAT(out_.Take(), IsEmpty());
  AdmitAll();
  out_.Take();
  Ask({.start = kRecent + 2});
  EXPECT_THAT(out_.Take(), IsEmpty());
}

TEST_F(AnnouncedWatch, DoesNotOvertakeAnEarlierCreate) {
  Ask({.start = 5});
  Ask({.start = 0});
  Ask({.start = 5});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = kRecent, .id = 0, .created = true}));
  AdmitAll();
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 1, .created = true},
                                       Response{.header = 10, .id = 2, .created = true}));
}

TEST_F(AnnouncedWatch, HoldsItsId) {
  Ask({.start = 5, .id = 1});
  Ask({.start = 5});
  Ask({.start = 5});
  Ask({.start = 5, .id = 1});
  AdmitAll();
  const std::vector<Response> responses = out_.Take();
  ASSERT_EQ(responses.size(), 4U);
  EXPECT_EQ(responses[1].id, 0);
  EXPECT_EQ(responses[2].id, 2);
  EXPECT_THAT(responses[3].reason, testing::HasSubstr("duplicate watch ID"));
}

TEST_F(AnnouncedWatch, IsCanceledByIdIfItsAdmissionIsRefused) {
  Ask({.start = 5, .id = 7});
  out_.Take();
  AdmitAll(MakeStatus(StatusCode::kFailedPrecondition, "no"));
  EXPECT_THAT(out_.Take(),
              ElementsAre(Response{.header = 4, .id = 7, .canceled = true, .reason = "no"}));
  Ask({.start = 5, .id = 7});
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = kRecent, .id = 7, .created = true}));
}

TEST_F(AnnouncedWatch, CanBeCanceledBeforeItsAdmission) {
  Ask({.start = 5, .id = 7});
  session_->OnMessage(now_, CancelMessage(7));
  out_.Take();
  AdmitAll();
  EXPECT_THAT(out_.Take(), ElementsAre(Response{.header = 10, .id = 7, .canceled = true}));
  EXPECT_THAT(source_.entries, IsEmpty());
}

TEST(CreationBurst, OffersARevisionOnlyDuringABurstAndWhileItIsRecent) {
  CreationBurst burst;
  Time now = kSecond;
  for (int i = 0; i < CreationBurst::kCreationsMin; ++i) {
    EXPECT_EQ(burst.Recent(now += kMillisecond), 0);
    burst.Created(now);
    burst.Admitted(now, 5);
  }
  const Time asked_at = now;
  while ((now += kMillisecond) <= asked_at + CreationBurst::kAgeMax) {
    EXPECT_EQ(burst.Recent(now), 5);
    burst.Created(now);
  }
  EXPECT_EQ(burst.Recent(now), 0);
  burst.Admitted(now, 6);
  EXPECT_EQ(burst.Recent(now), 6);
  EXPECT_EQ(burst.Recent(now + CreationBurst::kGapMax + 1), 0);
}

}  // namespace
}  // namespace coppice::api
