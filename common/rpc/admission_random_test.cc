// Drives CallMemory, ConnectionAdmission and Upload with random calls, under constant overload.
#include <gtest/gtest.h>

#include <algorithm>
#include <list>

#include "common/base/rng.h"
#include "common/rpc/call_memory.h"
#include "common/rpc/testing/manual_loop.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kModelWindow = 1024;
constexpr std::size_t kModelMessageMax = 300'000;
constexpr Micros kModelStep = 50 * kMillisecond;

// ModelCall is a client and its handler. It goes on only when CallMemory tells it to.
struct ModelCall final : CallMemory::Owner {
  enum class Phase { kSends, kWaits, kServed, kResponds, kMuted, kDone };

  ModelCall(io::Loop& on, ConnectionAdmission& admission, Rng& random) : the_loop(on), rng(random) {
    memory.Open(admission);
    memory.TrackWindow(send_window, rng.Chance(0.3));
    memory.CountRequest(sent);
    if (size > sent) memory.AwaitWindow({plain ? kModelMessageMax : size, !plain, kModelWindow});
  }
  ~ModelCall() { memory.Close(); }

  std::size_t RandomSize() {
    return 1 + rng.Below(rng.Chance(0.4) ? kModelMessageMax : rng.Chance(0.5) ? 20'000 : 1000);
  }
  void Step() {
    if (phase == Phase::kSends) {
      Send();
    } else if (phase == Phase::kServed) {
      Serve();
    } else if (phase != Phase::kWaits) {
      Respond();
    }
    memory.CountResponse({.ready = ready, .unary = true});
  }
  void Send() {
    sent = std::min({size, window, sent + pace});
    memory.CountRequest(sent);
    if (sent == size) {
      phase = memory.OnComplete(size, plain) ? Phase::kServed : Phase::kWaits;
    } else if (memory.state() == CallMemory::State::kArriving && !memory.blocked()) {
      OnWindow();
    }
  }
  void Serve() {
    if (rng.Chance(0.1) && memory.MayDelay(false)) return memory.OnDelayed();
    if (rng.Chance(0.5)) return;
    phase = memory.Postpone(unwritten, false, plain) ? Phase::kWaits : Phase::kResponds;
    if (phase == Phase::kResponds) memory.OnResponseBegun();
  }
  void Respond() {
    const std::size_t taken = std::min({ready, pace, send_window});
    ready -= taken;
    send_window -= taken;
    memory.OnSent(taken);
    memory.CountResponse({.ready = ready, .unary = true});
    if (send_window == 0 && rng.Chance(0.7)) memory.OnWindowUpdate(send_window = pace);
    if (phase != Phase::kResponds || ready > 0) return;
    if (unwritten == 0) {
      phase = Phase::kDone;
    } else if (memory.MaySend()) {
      Write();
    } else {
      phase = Phase::kMuted;
    }
  }
  void Write() {
    ready = std::min<std::size_t>(unwritten, 100'000);
    unwritten -= ready;
    memory.CountResponse({.ready = ready, .unary = true});
  }

  io::Loop& loop() const override { return the_loop; }
  io::Origin origin() const override { return {.low = 1, .port = 1}; }
  std::uint64_t received_bytes() const override { return sent; }
  std::uint64_t delivered_bytes() const override {
    return static_cast<std::uint64_t>(the_loop.now());
  }
  bool finished() const override { return false; }
  void OnWindow() override {
    memory.OnReceived(sent);
    window = memory.granted();
  }
  void OnTurn() override {
    EXPECT_EQ(std::exchange(phase, Phase::kServed), Phase::kWaits);
    memory.CountResponse({.unary = true});
  }
  void OnDrained() override {
    EXPECT_EQ(std::exchange(phase, Phase::kResponds), Phase::kMuted);
    Write();
  }
  void Evict(const Status& status) override { ADD_FAILURE() << status; }

  io::Loop& the_loop;
  Rng& rng;
  const Time opened_at = the_loop.now();
  const bool plain = rng.Chance(0.2);
  const bool impatient = rng.Chance(0.2);
  const std::size_t pace = rng.Chance(0.2) ? 15'000 : 200'000;  // bytes per step
  const std::size_t size = RandomSize();
  std::size_t unwritten = RandomSize();
  std::size_t window = kModelWindow;
  std::size_t sent = std::min(size, window);
  std::size_t ready = 0;
  std::size_t send_window = rng.Chance(0.5) ? 65'535 : 1U << 20;
  Phase phase = Phase::kSends;
  CallMemory memory{*this};
};

struct ModelConnection {
  explicit ModelConnection(const std::shared_ptr<Share>& share)
      : admission(std::make_shared<Account>(share), [] {}) {}

  void Step(Rng& rng) {
    for (ModelCall& call : calls) call.Step();
    calls.remove_if([&](const ModelCall& call) {
      return call.phase == ModelCall::Phase::kDone || (call.impatient && rng.Chance(0.05));
    });
    CallMemory::GiveTurns(admission);
  }
  // Returns the bytes of its requests that have an upload.
  std::size_t CheckSums() const {
    std::size_t sent = 0;
    std::size_t ready = 0;
    std::size_t blocked = 0;
    std::size_t uploaded = 0;
    for (const ModelCall& call : calls) {
      sent += call.sent;
      ready += call.ready;
      if (const Upload* const upload = call.memory.active_upload()) {
        blocked += upload->waiting() ? 1 : 0;
        uploaded += call.sent;
      }
    }
    EXPECT_EQ(admission.requests().queued + admission.requests().admitted, sent);
    EXPECT_EQ(admission.responses().ready, ready);
    EXPECT_EQ(admission.uploads().blocked, blocked);
    EXPECT_EQ(admission.account()->held(),
              calls.size() * kCallBytes + sent + admission.responses().held);
    if (calls.empty()) {
      EXPECT_FALSE(admission.any_waits());
      EXPECT_EQ(admission.uploads().small | admission.uploads().large |
                    admission.uploads().covered | admission.responses().held |
                    admission.responses().unsent | admission.responses().large |
                    admission.stalled(false) | admission.stalled(true),
                0U);
    }
    return uploaded;
  }

  ConnectionAdmission admission;
  std::list<ModelCall> calls;
};

class AdmissionRandom : public testing::TestWithParam<int>, protected ManualLoop {};

TEST_P(AdmissionRandom, SumsBalanceMemoryIsBoundedAndNoCallStarves) {
  constexpr Micros kCallTimeMax = 60 * kSecond;
  Rng rng(static_cast<std::uint64_t>(GetParam()));
  Budget budget(4U << 20);
  const auto share = std::make_shared<Share>(&budget, 1U << 20);
  std::list<ModelConnection> connections;
  const std::size_t calls_each = 2U << (GetParam() % 5);
  while (connections.size() * calls_each < 96) connections.emplace_back(share);
  for (const Time load_until = now + 2 * kCallTimeMax; now < load_until || share->used() > 0;) {
    Advance(kModelStep);
    std::size_t uploaded = 0;
    for (ModelConnection& each : connections) {
      while (now < load_until && each.calls.size() < calls_each)
        each.calls.emplace_back(loop, each.admission, rng);
      each.Step(rng);
      uploaded += each.CheckSums();
      ASSERT_LT(each.calls.empty() ? 0 : now - each.calls.front().opened_at, kCallTimeMax);
    }
    ASSERT_LE(uploaded, budget.limit());
    ASSERT_FALSE(HasFailure());
  }
  EXPECT_EQ(
      budget.inbound().step_bytes | budget.inbound().delayed_bytes | budget.waiting_requests(), 0U);
}

INSTANTIATE_TEST_SUITE_P(Seed, AdmissionRandom, testing::Range(0, 10));

TEST(ConnectionAdmission, SmallCallsThatKeepTheAccountBusyDoNotStarveALargeOne) {
  using Want = ConnectionAdmission::Want;
  for (const Want want : {Want::kUpload, Want::kTurn}) {
    ConnectionAdmission admission(
        std::make_shared<Account>(std::make_shared<Share>(nullptr, 100'000)), [] {});
    const Charge busy(admission.account(), 60'000);
    ConnectionAdmission::Entry large;
    ConnectionAdmission::Round round;
    admission.Wait(large, want, 50'000);
    EXPECT_EQ(admission.Next(round), nullptr);
    for (int i = 0; i < 256; ++i) EXPECT_TRUE(admission.TryTurn({}));
    EXPECT_EQ(admission.Next(round), &large);
  }
}

// Stall makes `entry` hold `bytes` for a stream that has no window left.
void Stall(ConnectionAdmission& admission, ConnectionAdmission::Entry& entry, std::size_t bytes,
           bool streams) {
  admission.SetWindow(entry, 0, streams);
  admission.SetResponse(entry, {.held = bytes, .unsent = bytes, .ready = bytes});
}

TEST(ConnectionAdmission, StalledBytesHoldBackOnlyTheirKindAndOnlyBeyondTwoAccounts) {
  constexpr std::size_t kAccount = 64U << 20;
  for (const bool streams : {true, false}) {
    ConnectionAdmission admission(
        std::make_shared<Account>(std::make_shared<Share>(nullptr, kAccount)), [] {});
    ConnectionAdmission::Entry unread;
    ConnectionAdmission::Entry same;
    ConnectionAdmission::Entry other;
    admission.SetWindow(same, 65'535, streams);
    admission.SetWindow(other, 65'535, !streams);
    Stall(admission, unread, kAccount, streams);
    EXPECT_TRUE(admission.MayRespond(same, 5000) && admission.MaySend(same));
    EXPECT_FALSE(admission.MayRespond(same, 100'000)) << "it would stall too";
    Stall(admission, unread, 2 * kAccount + 1, streams);
    EXPECT_FALSE(admission.TryTurn(same) || admission.MaySend(same));
    EXPECT_TRUE(admission.MayRespond(other, 1'000'000) && admission.MaySend(other));
  }
}

}  // namespace
}  // namespace coppice::rpc
