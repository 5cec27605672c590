// A large revision loses its namespace a slice at a time (ADR 0062).
#include "common/api/namespace/stripped_events.h"
#include "common/api/testing/watch_session_fixture.h"

namespace coppice::api {
namespace {

class NamespacedWatchTest : public WatchSessionTest {
 protected:
  static constexpr int kKeys = 100'000;  // 3 MB
  static constexpr std::size_t kStep = 256U << 10;

  ~NamespacedWatchTest() override { session_.reset(); }

  void Delete(bool fragment) {
    Start({.response_bytes_max = kStep, .key_namespace = "/team/", .stripped = &stripped_});
    Create({.fragment = fragment});
    out_.Take();
    std::vector<std::string> events(kKeys);
    for (std::size_t i = 0; i < events.size(); ++i) {
      std::string kv;
      PutBytesField(kv, 1, "/team/a-rather-long-key" + std::to_string(i));
      PutBytesField(events[i], 2, kv);
    }
    source_.Emit(0, 11, events);
  }
  // Returns the number of events. No turn may strip much more than a step.
  int TakeAll() {
    while (!session_->writable) {
      EXPECT_LT(memory_.used(), 3 * kStep);
      EXPECT_EQ(out_.parts.find("/team/"), std::string::npos);
      EXPECT_EQ(std::exchange(out_.want_drained, false), !out_.fills);
      stripped_.Clear();
      out_.unsent = 0;
      session_->OnDrained(now_);
    }
    EXPECT_LT(memory_.used(), 3 * kStep);
    EXPECT_EQ(out_.parts.find("/team/"), std::string::npos);
    int events = 0;
    for (const Response& response : out_.responses) events += response.events;
    return events;
  }

  Budget budget_{64U << 20};
  const mvcc::EventMemory memory_{{.step = kStep}, budget_};
  StrippedEvents stripped_{memory_};
};

TEST_F(NamespacedWatchTest, OneMessageIsStrippedAsTheClientTakesIt) {
  Delete(/*fragment=*/false);
  EXPECT_EQ(TakeAll(), kKeys);
  EXPECT_EQ(out_.responses.size(), 1U);
}

TEST_F(NamespacedWatchTest, FragmentsAreStrippedAsTheClientTakesThem) {
  Delete(/*fragment=*/true);
  EXPECT_EQ(TakeAll(), kKeys);
  EXPECT_THAT(out_.sizes, testing::Each(testing::Lt(kStep)));
}

TEST_F(NamespacedWatchTest, AStreamThatNeverFillsStillYields) {
  out_.fills = false;
  Delete(/*fragment=*/false);
  EXPECT_EQ(TakeAll(), kKeys);
}

TEST_F(NamespacedWatchTest, AnEndingStreamGetsOnlyAShortRest) {
  Delete(/*fragment=*/false);
  EXPECT_TRUE(session_->RestOfMessage().empty());
  while (out_.parts_left > kStep) {
    out_.unsent = kStep - 1;
    session_->OnDrained(now_);
  }
  const SharedBytes rest = session_->RestOfMessage();
  EXPECT_EQ(rest.size(), out_.parts_left);
  EXPECT_EQ(rest.view().find("/team/"), std::string::npos);
}

}  // namespace
}  // namespace coppice::api
