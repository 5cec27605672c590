#include "common/api/gathered_parts.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/api/testing/driven_loop.h"

namespace coppice::api {
namespace {

class GatheredPartsTest : public testing::Test {
 protected:
  using Next = PartSource::Next;

  // Gives "ab" twice, and then ends as `last` says.
  struct TwoParts final : PartSource {
    explicit TwoParts(Next the_last) : last(the_last) {}
    Next Take(std::string& out) override {
      out += "ab";
      return std::exchange(begun, true) ? last : Next::kWait;
    }
    void SetReady(std::function<void()> /*ready*/) override {}
    Served served() const override { return {}; }
    Status status() const override { return MakeStatus(StatusCode::kUnavailable, "lost"); }

    const Next last;
    bool begun = false;
  };

  bool Gather(std::uint64_t total, Next last) {
    source_ = std::make_unique<TwoParts>(last);
    return GatherParts(driver_.loop(), &budget_, total, source_);
  }

  DrivenLoop driver_;
  Budget budget_{100};
  std::unique_ptr<PartSource> source_;
  std::string out_;
};

TEST_F(GatheredPartsTest, ALostSourceGivesNoBytes) {
  ASSERT_TRUE(Gather(6, Next::kLost));
  EXPECT_EQ(source_->Take(out_), Next::kWait);
  EXPECT_EQ(source_->Take(out_), Next::kLost);
  EXPECT_EQ(out_, "");
}

TEST_F(GatheredPartsTest, MemoryIsReturnedAsPartsAreTaken) {
  ASSERT_TRUE(Gather(4, Next::kEnd));
  EXPECT_EQ(source_->Take(out_), Next::kWait);
  EXPECT_EQ(source_->Take(out_), Next::kMore);
  EXPECT_EQ(budget_.used(), 2U);
  EXPECT_EQ(source_->Take(out_), Next::kEnd);
  EXPECT_EQ(out_, "abab");
}

TEST_F(GatheredPartsTest, AResponseLargerThanThePoolPassesThrough) {
  EXPECT_FALSE(Gather(51, Next::kEnd));
  source_->Take(out_);
  EXPECT_EQ(out_, "ab");
}

}  // namespace
}  // namespace coppice::api
