#include <gtest/gtest.h>

#include <algorithm>

#include "common/base/receive_window.h"
#include "common/io/testing/delayed_handler.h"
#include "common/links/backend_fixture.h"

namespace coppice::links {
namespace {

struct SteppedClock final : Clock {
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return now; }
  Time now = 1000 * kSecond;
};

// A Backend that is 100 ms from its RequestServer, on the test's clock.
class FarBackendTest : public testing::Test, public Backend::Observer {
 protected:
  // A client's read, whose answer is counted and not kept.
  struct Read {
    Outcome outcome;
    std::shared_ptr<Account> account;
    std::size_t made = 0;
    std::size_t taken = 0;
    Next next = Next::kWait;
  };

  FarBackendTest() {
    delayed_.delay = 100 * kMillisecond;
    io::TransportOptions options;
    options.hello.node_id = 1;
    near_ = network_.Join(options);
    options.hello.node_id = 2;
    far_ = network_.Join(options);
    network_.Listen(*far_, "far", 1, [this](const io::Hello&) { return &delayed_; });
    backend_.emplace(loop_, *near_, Link::Options{.host = "far", .port = 1}, *this, Rng(1));
    backend_->Start();
    Pass(kMillisecond);
  }
  ~FarBackendTest() override {
    backend_.reset();
    network_.DeliverAll();
  }

  void Pass(Micros time) {
    clock_.now += time;
    loop_.DriveWake();
    loop_.DriveTurn([this] {
      delayed_.Release();
      network_.DeliverAll();
      backend_->Expire(clock_.now);
    });
  }

  // Returns once the answer has begun.
  Read& Begin(std::size_t total) {
    Read& read = reads_.emplace_back();
    backend_->Send({}, std::make_unique<NotingReplier>(read.outcome));
    network_.DeliverAll();
    while (node_.asked.empty()) Pass(10 * kMillisecond);
    // Like a range, it learns only after its last byte that nothing follows.
    const auto next = [&read, total](std::string& out) {
      const std::size_t size = std::min<std::size_t>(total - read.made, 64U << 10);
      out.append(size, 'x');
      read.made += size;
      return size > 0;
    };
    node_.asked[0].replier->Parts(total, std::make_unique<api::MadeParts>(next, api::Served{}));
    node_.asked.clear();
    network_.DeliverAll();
    read.account = std::make_shared<Account>(share_);
    read.outcome.source->ChargeTo(Charge(read.account, 0));
    return read;
  }

  // Takes what has arrived until `read.taken` reaches `limit`.
  void Take(Read& read, std::size_t limit = SIZE_MAX) {
    if (read.next == Next::kWait) read.next = Next::kMore;
    while (read.next == Next::kMore && read.taken < limit) {
      std::string part;
      read.next = read.outcome.source->Take(part);
      read.taken += part.size();
    }
    network_.DeliverAll();
  }

  void TakeFor(Read& read, Micros time) {
    for (const Time end = clock_.now + time; clock_.now < end; Pass(10 * kMillisecond)) Take(read);
  }

  void OnUp(Backend& /*backend*/) override {}
  void OnDown(Backend& /*backend*/, const Status& /*reason*/,
              std::vector<Unanswered> /*left*/) override {}
  void OnNotProposed(Backend& /*backend*/, Unanswered /*request*/) override {}
  void OnFrame(Backend& /*backend*/, const io::Frame& /*frame*/) override {}

  SteppedClock clock_;
  io::Loop loop_{"test", clock_};
  Budget budget_{256U << 20};
  std::shared_ptr<Share> share_ = std::make_shared<Share>(&budget_, 64U << 20);
  std::deque<Read> reads_;
  io::MemoryNetwork network_;
  HoldingNode node_;
  RequestServer server_{loop_, node_, nullptr};
  io::DelayedHandler delayed_{clock_, server_};
  std::unique_ptr<io::Transport> near_;
  std::unique_ptr<io::Transport> far_;
  std::optional<Backend> backend_;
};

TEST_F(FarBackendTest, TwentyMegabytesTakeFiveRoundTrips) {
  Read& read = Begin(20'000'000);
  EXPECT_EQ(backend_->round_trip(), delayed_.delay);
  TakeFor(read, 4 * delayed_.delay + 20 * kMillisecond);
  EXPECT_EQ(read.next, Next::kEnd);
  EXPECT_EQ(read.taken, 20'000'000U);
  EXPECT_EQ(read.account->held(), 0U);
}

TEST_F(FarBackendTest, AnAnswerThatEndsExactlyWithItsCreditIsCompleted) {
  for (const std::size_t total : {256U << 10, 512U << 10, 1280U << 10}) {
    Read& read = Begin(total);
    TakeFor(read, kSecond);
    EXPECT_EQ(read.next, Next::kEnd) << total;
  }
}

TEST_F(FarBackendTest, AClientThatNeverReadsGetsOnlyTheInitialCredit) {
  const Read& read = Begin(100'000'000);
  for (int i = 0; i < 10; ++i) Pass(delayed_.delay);
  EXPECT_EQ(read.made, io::kStreamCreditBytes);
}

TEST_F(FarBackendTest, ClientsThatStallWithGrownWindowsStayWithinTheBudget) {
  Budget small(32U << 20);
  share_ = std::make_shared<Share>(&small, 64U << 20);
  std::size_t largest = 0;
  for (int i = 0; i < 40; ++i) {
    Read& read = Begin(1'000'000'000);
    TakeFor(read, 3 * delayed_.delay);
    Pass(2 * delayed_.delay);
    // The sender itself may have made one frame more than it could send.
    EXPECT_LE(read.made - read.taken, read.account->held() + io::kStreamCreditBytes + (128U << 10));
    largest = std::max(largest, read.account->held());
  }
  EXPECT_GT(largest, 1U << 20) << "the windows did grow";
  EXPECT_LT(small.used(), small.limit());
  for (Read& read : reads_) read.outcome.source.reset();
  EXPECT_EQ(share_->used(), 0U);
  for (Read& read : reads_) read.account.reset();
  share_.reset();
}

TEST_F(FarBackendTest, AClientThatSlowsDownIsNotCutOffWhileItsWindowShrinks) {
  Read& read = Begin(1'000'000'000);
  TakeFor(read, 4 * delayed_.delay);
  const std::size_t grown = read.account->held();
  const std::size_t before = read.taken;
  ASSERT_GT(grown, 8U << 20);
  for (std::size_t second = 1; second <= 200; ++second) {
    Pass(kSecond);
    Take(read, before + second * 20'000);
    ASSERT_NE(read.next, Next::kLost) << "after " << second << " s";
  }
  EXPECT_LT(read.account->held(), grown);
}

}  // namespace
}  // namespace coppice::links
