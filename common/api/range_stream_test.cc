#include "common/api/range_stream.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>

#include "common/api/testing/fake_call.h"
#include "common/base/clock.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

// Streams 3,000 values of 10 KB from a node whose answers take a given time.
class RangeStreamTest : public testing::Test, public Clock {
 protected:
  static constexpr int kKeys = 3000;

  Time Now() const override { return now_; }
  std::int64_t UnixMicros() const override { return now_; }

  // Returns the size of the largest page.
  std::size_t Stream(Micros latency) {
    loop_.DriveWake();
    etcdserverpb::RangeRequest request;
    request.set_key("0");
    request.set_range_end("9");
    stream_.OnMessage(call_, request.SerializeAsString());
    std::size_t largest = 0;
    for (std::size_t i = 0; !call_.finished_; ++i) {
      now_ += latency;
      loop_.DriveWake();
      EXPECT_TRUE(request.ParseFromString(std::string(node_.requests_.at(i).bytes)));
      const std::string page = NextPage(request.limit());
      const std::string_view piece = page;
      largest = std::max(largest, page.size());
      node_.repliers_[i]->Ok({&piece, 1}, {});
    }
    stream_.OnDone(call_);
    return largest;
  }

  std::string NextPage(std::int64_t limit) {
    etcdserverpb::RangeResponse page;
    page.mutable_header()->set_revision(7);
    page.set_count(kKeys - served_);
    for (; served_ < kKeys && page.kvs_size() < limit; ++served_) {
      auto& kv = *page.add_kvs();
      kv.set_key(std::to_string(10'000 + served_));
      kv.set_value(std::string(10'000, 'v'));
    }
    page.set_more(served_ < kKeys);
    return page.SerializeAsString();
  }

  void ExpectAllKeysInSmallChunks() {
    EXPECT_TRUE(call_.status_.ok());
    int next = 0;
    for (const std::string& message : call_.messages_) {
      EXPECT_LE(message.size(), 2U << 20);
      etcdserverpb::RangeStreamResponse chunk;
      ASSERT_TRUE(chunk.ParseFromString(message));
      const etcdserverpb::RangeResponse& page = chunk.range_response();
      for (const auto& kv : page.kvs()) ASSERT_EQ(kv.key(), std::to_string(10'000 + next++));
      EXPECT_EQ(page.has_header(), next == kKeys);
      EXPECT_EQ(page.count(), next == kKeys ? kKeys : 0);
    }
    EXPECT_EQ(next, kKeys);
  }

  Time now_ = kSecond;
  io::Loop loop_{"test", *this};
  FakeNode node_;
  FakeCall call_;
  RangeStream stream_{loop_, node_, node_, nullptr, {}};
  int served_ = 0;
};

TEST_F(RangeStreamTest, ANearNodeIsAskedForAboutAMebibyteAtATime) {
  EXPECT_LE(Stream(kMillisecond), 2U << 20);
  ExpectAllKeysInSmallChunks();
}

TEST_F(RangeStreamTest, AFarNodeIsAskedForLargerPagesThatLeaveInSmallChunks) {
  EXPECT_LE(Stream(100 * kMillisecond), 5U << 20);
  EXPECT_LE(node_.requests_.size(), 8U);
  ExpectAllKeysInSmallChunks();
}

}  // namespace
}  // namespace coppice::api
