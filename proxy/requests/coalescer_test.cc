#include "proxy/requests/coalescer.h"

#include <gtest/gtest.h>

#include <map>

#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

// What became of one request.
struct Outcome {
  bool has_room = true;
  bool at_edge = false;
  bool awaited = true;
  int answers = 0;
  std::string body;
  Status status;
};

class FakeReplier final : public api::Replier {
 public:
  explicit FakeReplier(Outcome& outcome) : outcome_(outcome) {}
  bool Postpone(std::uint64_t /*bytes*/) override { return !outcome_.has_room; }
  bool OnGrouped(std::uint64_t /*group*/) override { return outcome_.at_edge; }
  bool IsAwaited() const override { return outcome_.awaited; }
  void Ok(std::span<const std::string_view> pieces, const api::Served& /*served*/) override {
    ++outcome_.answers;
    for (const std::string_view piece : pieces) outcome_.body += piece;
  }
  void Fail(const Status& status) override {
    ++outcome_.answers;
    outcome_.status = status;
  }
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}
  void FailNotProposed(const Status& status) override { Fail(status); }

 private:
  Outcome& outcome_;
};

class CoalescerTest : public testing::Test {
 protected:
  static constexpr std::size_t kFew = 64;
  static constexpr std::size_t kMany = 65;

  static api::Request Range(std::string_view bytes) {
    api::Request request;
    request.method = api::Method::kRange;
    request.bytes = bytes;
    return request;
  }
  GroupId Add(const api::Request& request, bool shareable = true) {
    return coalescer.Add(now, request, std::make_unique<FakeReplier>(outcomes.emplace_back()),
                         shareable);
  }
  std::vector<GroupId> Take(std::size_t outstanding) {
    std::vector<GroupId> out;
    coalescer.Take(now, outstanding, out);
    return out;
  }
  void Answer(GroupId id, std::string_view body) {
    const std::string_view pieces[] = {body};
    coalescer.Ok(id, pieces, {});
  }
  void Expire() {
    coalescer.Expire(now, [](GroupId) { return MakeStatus(StatusCode::kUnavailable, "late"); });
  }

  Time now = 5 * kSecond;
  std::deque<Outcome> outcomes;
  Coalescer coalescer{Coalescer::Options{}};  // its end answers what is left
};

TEST_F(CoalescerTest, IdenticalReadsOfATurnShareOneUpstreamRead) {
  const GroupId a = Add(Range("key"));
  EXPECT_EQ(Add(Range("key")), a);
  EXPECT_EQ(Add(Range("key")), a);
  EXPECT_EQ(Take(0).size(), 1U);
  Answer(a, "value");
  for (const Outcome& outcome : outcomes) {
    EXPECT_EQ(outcome.answers, 1);
    EXPECT_EQ(outcome.body, "value");
  }
  EXPECT_EQ(coalescer.requests(), 0U);
}

TEST_F(CoalescerTest, ReadsThatDifferInAnyPartOfTheKeyDoNotShare) {
  std::vector<api::Request> different(7, Range("key"));
  different[1].bytes = "other";
  different[2].consistency.mode = ReadMode::kSerializable;
  different[3].consistency.min_revision = 7;
  different[4].method = different[5].method = api::Method::kMemberList;
  different[4].principal.token = "alice";
  different[5].principal.token = "bob";
  different[6].method = api::Method::kTxn;
  for (const api::Request& request : different) Add(request);
  EXPECT_EQ(Take(0).size(), different.size());
}

TEST_F(CoalescerTest, PrincipalsShareAReadOfKeysUntilTheyAreDetached) {
  api::Request request = Range("key");
  for (const char* token : {"first", "allowed", "denied", "first"}) {
    request.principal.token = token;
    Add(request);
  }
  const std::vector<GroupId> sent = Take(0);
  ASSERT_EQ(sent.size(), 1U);
  EXPECT_EQ(coalescer.Find(sent[0])->principal.token, "first");
  const std::vector<GroupId> alone = coalescer.Detach(
      now, sent[0], [](const api::Principal& principal) { return principal.token == "allowed"; });
  Answer(sent[0], "value");
  EXPECT_EQ(outcomes[0].body + outcomes[1].body + outcomes[3].body, "valuevaluevalue");
  EXPECT_EQ(outcomes[2].answers, 0);
  ASSERT_EQ(Take(0), alone);
  EXPECT_EQ(coalescer.Find(alone.at(0))->principal.token, "denied");
}

TEST_F(CoalescerTest, AScatteredReadIsSentInItsOwnClientsName) {
  api::Request request = Range("key");
  for (const char* token : {"first", "second"}) {
    request.principal.token = token;
    Add(request);
  }
  const std::vector<GroupId> scattered = coalescer.Scatter(now, Take(0).at(0), 1U << 20);
  EXPECT_EQ(coalescer.Find(scattered.at(0))->principal.token, "second");
}

TEST_F(CoalescerTest, NeverJoinsOneThatWasWritten) {
  const GroupId written = Add(Range("key"));
  Take(kMany);
  const GroupId next = Add(Range("key"));
  EXPECT_NE(next, written);
  Answer(written, "old");
  EXPECT_EQ(outcomes[0].body, "old");
  EXPECT_EQ(outcomes[1].answers, 0);
}

TEST_F(CoalescerTest, WithFewOutstandingAReadDoesNotWaitForAnIdenticalOne) {
  Add(Range("key"));
  Take(kFew);
  const GroupId next = Add(Range("key"));
  EXPECT_EQ(Take(kFew), std::vector<GroupId>{next});
}

TEST_F(CoalescerTest, WithManyOutstandingIdenticalReadsGatherUntilTheOneInFlightReturns) {
  const GroupId first = Add(Range("key"));
  Take(kMany);
  const GroupId gathering = Add(Range("key"));
  EXPECT_TRUE(Take(kMany).empty());
  EXPECT_EQ(Add(Range("key")), gathering);
  EXPECT_TRUE(Take(kMany).empty());
  Answer(first, "1");
  EXPECT_EQ(Take(kMany), std::vector<GroupId>{gathering});
  EXPECT_EQ(coalescer.waiters(gathering), 2U);
}

TEST_F(CoalescerTest, GatheringEndsAfterAMillisecond) {
  Add(Range("key"));
  Take(kMany);
  const GroupId gathering = Add(Range("key"));
  EXPECT_TRUE(Take(kMany).empty());
  EXPECT_EQ(coalescer.NextDeadline(), now + kMillisecond);
  now += kMillisecond;
  EXPECT_EQ(Take(kMany), std::vector<GroupId>{gathering});
  EXPECT_EQ(coalescer.NextDeadline(), kNever);
}

TEST_F(CoalescerTest, GatheringEndsWhenFewAreOutstanding) {
  Add(Range("key"));
  Take(kMany);
  const GroupId gathering = Add(Range("key"));
  EXPECT_TRUE(Take(kMany).empty());
  EXPECT_EQ(Take(kFew), std::vector<GroupId>{gathering});
}

TEST_F(CoalescerTest, AReadWithoutAnIdenticalOneInFlightNeverWaits) {
  Add(Range("key"));
  Take(kMany);
  Add(Range("other"));
  EXPECT_EQ(Take(kMany).size(), 1U);
}

TEST_F(CoalescerTest, MutationsNeverShare) {
  api::Request put = Range("same");
  put.method = api::Method::kPut;
  EXPECT_NE(Add(put, false), Add(put, false));
  EXPECT_EQ(Take(kMany).size(), 2U);
}

TEST_F(CoalescerTest, OneWaitersDeadlineDoesNotTouchTheOthers) {
  api::Request hurried = Range("key");
  hurried.deadline = now + 10;
  api::Request patient = Range("key");
  patient.deadline = now + kSecond;
  const GroupId group = Add(hurried);
  Add(patient);
  EXPECT_EQ(coalescer.Find(group)->deadline, now + kSecond);
  Take(0);
  now += 10;
  Expire();
  EXPECT_EQ(outcomes[0].status.message(), "late");
  EXPECT_EQ(outcomes[1].answers, 0);
  Answer(group, "value");
  EXPECT_EQ(outcomes[0].answers, 1);
  EXPECT_EQ(outcomes[1].body, "value");
}

TEST_F(CoalescerTest, WaitersLeaveFromAnyPlaceInTheirGroup) {
  GroupId group;
  for (const Micros patience : {10, 1000, 10, 1000, 10}) {
    api::Request request = Range("key");
    request.deadline = now + patience;
    group = Add(request);
  }
  Take(0);
  now += 10;
  Expire();
  EXPECT_EQ(coalescer.waiters(group), 2U);
  api::Request last = Range("other");
  last.deadline = now + 10;
  Add(last);
  Answer(group, "value");
  for (const std::size_t i : {0U, 2U, 4U}) EXPECT_EQ(outcomes[i].status.message(), "late");
  for (const std::size_t i : {1U, 3U}) EXPECT_EQ(outcomes[i].body, "value");
  EXPECT_EQ(coalescer.requests(), 1U);
}

TEST_F(CoalescerTest, CallsThatTheEdgeTimesOutAreDroppedInBoundedParts) {
  api::Request request = Range("key");
  request.deadline = now;
  for (int i = 0; i < 1500; ++i) {
    outcomes.emplace_back().at_edge = true;
    coalescer.Add(now, request, std::make_unique<FakeReplier>(outcomes.back()), true);
  }
  const auto why = [](GroupId) { return MakeStatus(StatusCode::kUnavailable, "late"); };
  EXPECT_FALSE(coalescer.Expire(now, why));
  EXPECT_EQ(coalescer.requests(), 1500U);
  for (Outcome& outcome : outcomes) outcome.awaited = false;
  EXPECT_TRUE(coalescer.Expire(now, why));
  EXPECT_FALSE(coalescer.Expire(now, why));
  EXPECT_EQ(coalescer.groups(), 0U);
}

TEST_F(CoalescerTest, ATripOutlastsItsGroupUntilTheSlotIsReused) {
  const GroupId group = Add(Range("key"));
  Answer(group, "value");
  EXPECT_EQ(coalescer.LastTrip(group), &coalescer.TripOf(group));
  EXPECT_EQ(coalescer.LastTrip({}), nullptr);
  Add(Range("other"));
  EXPECT_EQ(coalescer.LastTrip(group), nullptr);
}

TEST_F(CoalescerTest, ACrowdExpiresInPartsThatAreBounded) {
  api::Request request = Range("key");
  request.deadline = now + 10;
  for (int i = 0; i < 2500; ++i) Add(request, i % 2 == 0);
  Take(0);
  now += 10;
  const auto why = [](GroupId) { return MakeStatus(StatusCode::kUnavailable, "late"); };
  EXPECT_TRUE(coalescer.Expire(now, why));
  EXPECT_EQ(coalescer.requests(), 1500U);
  EXPECT_TRUE(coalescer.Expire(now, why));
  EXPECT_FALSE(coalescer.Expire(now, why));
  EXPECT_EQ(coalescer.groups(), 0U);
}

TEST_F(CoalescerTest, AGroupWithoutWaitersIsOver) {
  api::Request request = Range("key");
  request.deadline = now + 10;
  const GroupId group = Add(request);
  now += 10;
  Expire();
  EXPECT_EQ(coalescer.Find(group), nullptr);
  EXPECT_TRUE(Take(0).empty());
  EXPECT_EQ(coalescer.groups(), 0U);
}

TEST_F(CoalescerTest, ALateAnswerFindsNothing) {
  const GroupId group = Add(Range("key"));
  Take(0);
  coalescer.Fail(group, MakeStatus(StatusCode::kUnavailable, "lost"));
  const GroupId reused = Add(Range("key"));
  EXPECT_EQ(reused.slot, group.slot);
  Answer(group, "late");
  EXPECT_EQ(outcomes[0].answers, 1);
  EXPECT_EQ(outcomes[1].answers, 0);
}

TEST_F(CoalescerTest, KeepsItsOwnCopyOfTheRequest) {
  std::string bytes = "key";
  const GroupId group = Add(Range(bytes));
  bytes = "xxx";
  for (int i = 0; i < 1000; ++i) Add(Range(std::to_string(i)));
  EXPECT_EQ(coalescer.Find(group)->bytes, "key");
}

TEST_F(CoalescerTest, AWaiterWithoutRoomIsNotScattered) {
  const GroupId group = Add(Range("key"));
  Add(Range("key"));
  Add(Range("key"));
  Take(0);
  outcomes[1].has_room = false;
  EXPECT_EQ(coalescer.Scatter(now, group, 1U << 20).size(), 1U);
  EXPECT_EQ(coalescer.requests(), 2U);
}

TEST_F(CoalescerTest, ScatteredWaitersAskEachForThemselves) {
  const GroupId group = Add(Range("key"));
  Add(Range("key"));
  Add(Range("key"));
  Take(0);
  const std::vector<GroupId> others = coalescer.Scatter(now, group, 1U << 20);
  ASSERT_EQ(others.size(), 2U);
  EXPECT_EQ(coalescer.waiters(group), 1U);
  EXPECT_EQ(coalescer.Find(others[0])->bytes, "key");
  const GroupId newcomer = Add(Range("key"));  // joins none of them
  EXPECT_EQ(coalescer.waiters(newcomer), 1U);
  EXPECT_EQ(Take(0).size(), 3U);
  Answer(group, "a");
  Answer(others[0], "b");
  Answer(others[1], "c");
  EXPECT_EQ(outcomes[0].body, "a");
  EXPECT_EQ(outcomes[1].body, "b");
  EXPECT_EQ(outcomes[2].body, "c");
  EXPECT_EQ(coalescer.requests(), 1U);
}

TEST_F(CoalescerTest, ARepliersNextRequestIsANewGroup) {
  struct Again final : api::Replier {
    explicit Again(std::function<void()> the_act) : act(std::move(the_act)) {}
    void Ok(std::span<const std::string_view>, const api::Served&) override { act(); }
    void Fail(const Status&) override {}
    void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}
    void FailNotProposed(const Status&) override {}
    std::function<void()> act;
  };
  const GroupId group = coalescer.Add(now, Range("key"),
                                      std::make_unique<Again>([this] { Add(Range("key")); }), true);
  Take(0);
  Answer(group, "value");
  EXPECT_EQ(Take(0).size(), 1U);
  EXPECT_EQ(outcomes[0].answers, 0);
}

// Random requests, turns, answers and losses: every request is answered once, and with an answer
// to a read that was written after it arrived.
TEST_F(CoalescerTest, EachRequestIsAnsweredOnceByAReadBegunAfterItArrived) {
  Rng rng(11);
  std::vector<std::pair<GroupId, Time>> in_flight;
  std::map<std::size_t, Time> arrived;
  for (int step = 0; step < 20'000; ++step) {
    now += static_cast<Time>(rng.Below(300));
    for (std::uint64_t i = rng.Below(4); i > 0; --i) {
      arrived[outcomes.size()] = now;
      Add(Range("key" + std::to_string(rng.Below(20))), rng.Below(10) != 0);
    }
    for (const GroupId id : Take(rng.Below(130))) in_flight.emplace_back(id, now);
    while (!in_flight.empty() && rng.Below(3) != 0) {
      const std::size_t at = rng.Below(in_flight.size());
      const auto [id, written] = in_flight[at];
      in_flight.erase(in_flight.begin() + static_cast<std::ptrdiff_t>(at));
      Answer(id, std::to_string(written));
    }
  }
  now += kSecond;
  for (const GroupId id : Take(0)) in_flight.emplace_back(id, now);
  for (const auto& [id, written] : in_flight) Answer(id, std::to_string(written));
  for (std::size_t i = 0; i < outcomes.size(); ++i) {
    ASSERT_EQ(outcomes[i].answers, 1) << i;
    ASSERT_GE(std::stoll(outcomes[i].body), arrived[i]) << i;
  }
  EXPECT_EQ(coalescer.groups(), 0U);
  EXPECT_EQ(coalescer.requests(), 0U);
}

TEST_F(CoalescerTest, AReadThatWaitsForRoomMayBeJoinedUntilItIsSent) {
  const GroupId first = Add(Range("a"));
  ASSERT_EQ(Take(kFew).size(), 1U);
  coalescer.Hold(first);
  EXPECT_EQ(Add(Range("a")), first);
  EXPECT_TRUE(Take(kFew).empty());
  coalescer.Sent(first);
  EXPECT_NE(Add(Range("a")), first);
  Answer(first, "x");
  EXPECT_EQ(outcomes[1].body, "x");
  EXPECT_EQ(outcomes[2].answers, 0);
}

TEST_F(CoalescerTest, OnlyLinearizableReadsWaitForThePacer) {
  coalescer.pacer().SetLatency(kMillisecond);
  api::Request read = Range("key");
  for (read.origin.port = 1; read.origin.port <= 50; ++read.origin.port) Add(read);
  Take(0);
  now += replica::Pacer::kWindow;
  Add(read);
  ASSERT_EQ(Take(0).size(), 1U);

  const GroupId waiting = Add(read);
  api::Request local = read;
  local.consistency.mode = ReadMode::kSerializable;
  api::Request put = read;
  put.method = api::Method::kPut;
  const std::vector<GroupId> unpaced = {Add(local), Add(put, /*shareable=*/false)};
  EXPECT_EQ(Take(0), unpaced);
  EXPECT_EQ(Add(read), waiting);
  EXPECT_EQ(coalescer.NextDeadline(), now + 2 * kMillisecond);
  now += 2 * kMillisecond;
  coalescer.SetLeaderBusy(true);
  EXPECT_EQ(Take(0), std::vector{waiting});
  EXPECT_EQ(coalescer.Find(waiting)->pacing, (ReadPacing{2000, true}));
  EXPECT_EQ(coalescer.NextDeadline(), kNever);
}

TEST_F(CoalescerTest, KeepAlivesOfManyConnectionsLeaveTogether) {
  api::Request renewal = Range("lease");
  renewal.method = api::Method::kLeaseKeepAlive;
  for (renewal.origin.port = 1; renewal.origin.port <= 50; ++renewal.origin.port) {
    Add(renewal, /*shareable=*/false);
    ASSERT_EQ(Take(0).size(), 1U) << "the crowd is not known yet";
  }
  now += replica::Pacer::kWindow;
  Add(renewal, /*shareable=*/false);
  ASSERT_EQ(Take(0).size(), 1U);

  const std::vector<GroupId> waiting = {Add(renewal, false), Add(renewal, false)};
  const GroupId read = Add(Range("key"));
  EXPECT_EQ(Take(0), std::vector{read});
  EXPECT_EQ(coalescer.NextDeadline(), now + replica::kReadPauseMax);
  now += replica::kReadPauseMax;
  EXPECT_EQ(Take(0), waiting);
}

}  // namespace
}  // namespace coppice::proxy
