#include "common/api/jwt_verifier.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "common/api/testing/driven_loop.h"
#include "common/auth/jwt.h"

namespace coppice::api {
namespace {

// RecordingJwt accepts the tokens that begin with "good", and records what it is asked.
struct RecordingJwt final : auth::Jwt {
  bool Verify(std::string_view token, auth::JwtClaims& /*claims*/) const override {
    asked.emplace_back(token);
    return token.starts_with("good");
  }
  bool uses_public_key() const override { return true; }
  StatusOr<std::string> Sign(std::string_view, std::uint64_t, std::int64_t) const override {
    return std::string();
  }
  mutable std::vector<std::string> asked;
};

class JwtVerifierTest : public testing::Test {
 protected:
  void Add(const std::string& token, std::uint16_t client, bool awaited = true) {
    verifier.Add(token, {0, 1, client},
                 {[awaited] { return awaited; },
                  [this](std::optional<bool> ok) {
                    ++(!ok ? evicted : *ok ? valid : invalid);
                  }});
  }
  void RunWorker() {
    while (!batches.empty()) {
      const auto [work, done] = batches.front();
      batches.pop_front();
      work();
      done();
    }
  }

  DrivenLoop driven;
  const std::shared_ptr<RecordingJwt> key = std::make_shared<RecordingJwt>();
  std::deque<std::pair<std::function<void()>, std::function<void()>>> batches;
  JwtVerifier verifier{driven.loop(), {.jwt = key}, [this](auto work, auto done) {
                         batches.emplace_back(std::move(work), std::move(done));
                       }};
  int valid = 0;
  int invalid = 0;
  int evicted = 0;
};

TEST_F(JwtVerifierTest, ChecksEachTokenOnceAndOnlyOnTheWorker) {
  EXPECT_EQ(verifier.Find("good"), std::nullopt);
  for (int i = 0; i < 1000; ++i) Add(i % 2 == 0 ? "good" : "bad", 1);
  EXPECT_TRUE(key->asked.empty());
  RunWorker();
  driven.Turn();
  EXPECT_LT(valid + invalid, 1000) << "waiters are released over several turns";
  for (int i = 0; i < 3; ++i) driven.Turn(kMillisecond);
  EXPECT_EQ(valid, 500);
  EXPECT_EQ(invalid, 500);
  EXPECT_EQ(verifier.Find("good"), true);
  EXPECT_EQ(verifier.Find("bad"), false);
  EXPECT_EQ(key->asked.size(), 2U);
}

TEST_F(JwtVerifierTest, AFloodNeitherDelaysNorDisplacesAnotherClient) {
  constexpr int kFlood = 8000;
  for (int i = 0; i < kFlood; ++i) Add(std::to_string(i) + std::string(4000, 'x'), 1);
  Add("good", 2);
  RunWorker();
  EXPECT_LT(std::find(key->asked.begin(), key->asked.end(), "good") - key->asked.begin(), 9)
      << "in the next batch";
  for (int i = 0; i < 20; ++i) driven.Turn(kMillisecond);
  EXPECT_EQ(valid, 1);
  EXPECT_GT(evicted, 0);
  EXPECT_EQ(invalid + evicted, kFlood);
}

TEST_F(JwtVerifierTest, AnAbandonedTokenIsNeitherCheckedNorTakenForInvalid) {
  Add("good", 1, /*awaited=*/false);
  Add("good", 2);
  Add("good too", 1, /*awaited=*/false);
  RunWorker();
  driven.Turn();
  EXPECT_EQ(key->asked, std::vector<std::string>{"good"});
  EXPECT_EQ(verifier.Find("good too"), std::nullopt);
  EXPECT_EQ(valid, 1);
  EXPECT_EQ(invalid, 0);
}

}  // namespace
}  // namespace coppice::api
