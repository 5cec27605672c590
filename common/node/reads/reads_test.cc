#include "common/node/reads/reads.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"
#include "common/node/read_lease/board.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"
#include "common/replica/testing/leased_prefixes.h"

namespace coppice::node {
namespace {

using mvcc::testing::All;
using mvcc::testing::Get;

class ReadsTest : public testing::Test {
 protected:
  ReadsTest() {
    for (int i = 0; i < 300; ++i) h.Put("k" + std::to_string(i), std::string(50, 'v'));
    h.store().PublishFresh(clock.now);
    options.host = &host;
    options.tuning.read_steps = 100;
    options.tuning.read_part_bytes = 1000;
  }
  Reads& Make() {
    reads = std::make_unique<Reads>(loop, options, h.store(), core);
    reads->SetFacts(std::make_shared<const Facts>());
    return *reads;
  }
  Client& Ask(mvcc::RangeOp op, ReadMode mode = ReadMode::kSerializable) {
    api::Request request;
    request.method = api::Method::kRange;
    request.consistency.mode = mode;
    request.own = own;
    request.last_write = last_write;
    request.pacing = pacing;
    Client& client = clients.emplace_back();
    const Revision revision = op.revision;
    reads->Add(request, revision, std::move(op), std::make_unique<TestReplier>(client));
    return client;
  }
  void Turn() {
    clock.now += 10;
    loop.DriveWake();
    loop.DriveTurn([this] { reads->OnTurn(loop.now()); });
    h.store().Quiesce(0, true);
  }
  // Proxies send so many reads at once, in enough windows for the pacer. The last round is at a
  // tick.
  void ForwardBursts(int size) {
    for (std::size_t window = 0; window <= replica::Pacer::kBurstWindows; ++window) {
      clock.now += replica::Pacer::kWindow - clock.now % replica::kReadPauseMax +
                   replica::kReadPauseMax - 10;
      for (int i = 0; i < size; ++i) Ask(Get("k7"), ReadMode::kLinearizable);
      Turn();
      reads->ServeAsked(clock.now, 0);
    }
  }
  // Returns how long one more forwarded read waits for its round.
  Micros PauseOfRead() {
    const int before = core.rounds;
    Ask(Get("k7"), ReadMode::kLinearizable);
    Turn();
    const Time arrived = clock.now;
    while (core.rounds == before) Turn();
    reads->ServeAsked(clock.now, 0);
    return clock.now - arrived;
  }
  std::string Whole(const mvcc::RangeOp& op) { return h.Range(op).kvs; }
  // Takes all that comes, with what is to be done beside the loop.
  void Drain(Client& client) {
    auto next = api::PartSource::Next::kMore;
    while (next == api::PartSource::Next::kMore ||
           (next == api::PartSource::Next::kWait && host.Work())) {
      next = client.source->Take(client.body);
    }
    EXPECT_EQ(next, api::PartSource::Next::kEnd);
  }

  GivenClock clock;
  io::Loop loop{"test", clock};
  HeldWork host;
  mvcc::testing::Harness h{std::make_unique<mvcc::testing::MemoryPlace>()};
  NoCore core;
  OwnRevision own;
  Revision last_write = 0;
  ReadPacing pacing;
  Reads::Options options;
  std::deque<Client> clients;
  std::unique_ptr<Reads> reads;
};

const mvcc::RangeOp kSorted{.range = All(),
                            .sort_order = mvcc::SortOrder::kDescend,
                            .sort_target = mvcc::SortTarget::kValue};

TEST_F(ReadsTest, AReadThatTakesLongIsDoneBesideTheLoop) {
  Make();
  Client& client = Ask(kSorted);
  Client& small = Ask(Get("k7"));
  Turn();
  EXPECT_EQ(client.answers, 0);
  EXPECT_EQ(small.answers, 1);
  EXPECT_FALSE(reads->idle());
  ASSERT_TRUE(host.Work());
  ASSERT_NE(client.source, nullptr);
  Drain(client);
  EXPECT_NE(client.body.find(Whole(kSorted)), std::string::npos);
  EXPECT_TRUE(reads->idle());
}

TEST_F(ReadsTest, ASerializableReadOfALaterRevisionEndsWhenTheLeaderIsLost) {
  Facts facts;
  facts.condition.has_leader = true;
  Make().SetFacts(std::make_shared<const Facts>(facts));
  mvcc::RangeOp op = Get("k7");
  op.revision = 1000;
  const Client& client = Ask(op);
  Turn();
  EXPECT_EQ(client.answers, 0);
  EXPECT_EQ(core.rounds, 1);
  reads->SetFacts(std::make_shared<const Facts>());
  EXPECT_EQ(client.status.code(), StatusCode::kOutOfRange);
}

TEST_F(ReadsTest, OnlyAbandonedReadsAreDroppedBeforeTheirRound) {
  Make();
  Client& asked = Ask(Get("k7"), ReadMode::kLinearizable);
  for (int i = 0; i < 4; ++i) {  // the last ones get no round yet
    Ask(Get("k7"), ReadMode::kLinearizable).waits = false;
    Turn();
  }
  reads->DropAbandoned();
  EXPECT_EQ(asked.answers, 0);
  reads->ServeAsked(clock.now, 0);
  EXPECT_NE(asked.body.find("k7"), std::string::npos);
  EXPECT_TRUE(reads->idle());
}

TEST_F(ReadsTest, ForwardedReadsWaitOnlyForABusyLeaderAndWithinThePauseThatIsLeft) {
  Make();
  ForwardBursts(100);
  EXPECT_EQ(PauseOfRead(), 0);
  pacing.leader_busy = true;
  EXPECT_EQ(PauseOfRead(), replica::kReadPauseMax - 20);
  pacing = {.paused = 4000};  // from a proxy that has not heard of the load yet
  EXPECT_EQ(PauseOfRead(), 1000);
  EXPECT_EQ(core.paused, replica::kReadPauseMax);
  for (int i = 0; i < 5; ++i) ForwardBursts(100);
  EXPECT_EQ(PauseOfRead(), 0);
  EXPECT_EQ(core.paused, 4000);
}

TEST_F(ReadsTest, AFewForwardedReadsDoNotWaitEvenForABusyLeader) {
  Make();
  pacing.leader_busy = true;
  ForwardBursts(10);
  EXPECT_EQ(PauseOfRead(), 0);
}

TEST_F(ReadsTest, AWeakReadWaitsForItsConnectionsRevision) {
  Make();
  own = {302, clock.now};
  const Client& client = Ask(Get("new"));
  Turn();
  EXPECT_EQ(client.answers, 0);
  h.Put("new", "written");
  reads->ViewPublished(clock.now);
  EXPECT_NE(client.body.find("written"), std::string::npos);
}

TEST_F(ReadsTest, AWeakReadDoesNotGiveUpOnItsConnectionsWrite) {
  options.wake = [] {};
  Make();
  own = {302, clock.now};
  last_write = 302;
  const Client& client = Ask(Get("k7"));
  Turn();
  clock.now += kSecond;
  Turn();
  Turn();
  EXPECT_EQ(client.answers, 0);
}

TEST_F(ReadsTest, AWeakReadWaitsOnlyOnceForARevisionThatDoesNotCome) {
  options.wake = [] {};
  Make();
  own = {302, clock.now};
  const Client& first = Ask(Get("k7"));
  Turn();
  clock.now += 100 * kMillisecond;
  Turn();
  const Client& second = Ask(Get("k7"));
  Turn();
  EXPECT_NE(first.body.find("k7"), std::string::npos);
  EXPECT_EQ(second.body, first.body);
}

TEST_F(ReadsTest, ALargeValueIsNotCopiedForAClientWithoutRoom) {
  h.Put("large", std::string(1U << 20, 'v'));
  options.tuning = {};
  Make();
  Client& full = Ask(Get("large"));
  Client& small = Ask(Get("k7"));
  full.has_room = small.has_room = false;
  const Client& other = Ask(Get("large"));
  Turn();
  EXPECT_EQ(full.answers, 0);
  EXPECT_EQ(small.answers, 1);
  EXPECT_NE(other.body.find(Whole(Get("large"))), std::string::npos);
  EXPECT_TRUE(reads->idle());
}

class PacedReadsTest : public ReadsTest {
 protected:
  // Leaves 40 connections active, and a round just begun. Rounds have taken 1 ms.
  PacedReadsTest() {
    Make();
    const Time until = clock.now + 2 * replica::Pacer::kWindow;
    while (clock.now < until) {
      for (std::uint16_t port = 1; port <= 40; ++port) AskFrom(port);
      Turn();
      clock.now += kMillisecond;
      reads->ServeAsked(clock.now, 0);
      while (!reads->idle()) Turn();
    }
    for (std::uint16_t port = 1; port <= 40; ++port) AskFrom(port);
    Turn();
    core.rounds = 0;
  }
  void AskFrom(std::uint16_t port) {
    api::Request request;
    request.method = api::Method::kRange;
    request.origin.port = port;
    reads->Add(request, 0, Get("k7"), std::make_unique<TestReplier>(clients.emplace_back()));
  }
};

TEST_F(PacedReadsTest, AFewReadsOfManyConnectionsWaitForTheDeadline) {
  AskFrom(1);
  Turn();
  EXPECT_EQ(core.rounds, 0);
  EXPECT_NEAR(reads->NextDeadline() - clock.now, 2 * kMillisecond, 100);
  clock.now = reads->NextDeadline();
  Turn();
  EXPECT_EQ(core.rounds, 1);
  EXPECT_EQ(reads->NextDeadline(), kNever);
}

TEST_F(PacedReadsTest, OnlyTheReadsOfClientsThatReadNowAndThenHaveSlack) {
  const auto slack_of = [this](std::initializer_list<std::uint16_t> ports) {
    reads->ServeAsked(clock.now, 0);
    clock.now += kSecond;
    for (const std::uint16_t port : ports) AskFrom(port);
    Turn();
    return core.slack;
  };
  EXPECT_EQ(slack_of({1, 2}), replica::kReadSlackMax);
  EXPECT_EQ(slack_of({1, 0}), 0) << "a proxy has paced it";
  EXPECT_EQ(slack_of({1, 99}), 0) << "a new connection";
  EXPECT_EQ(slack_of({1, 99}), replica::kReadSlackMax);
  EXPECT_EQ(slack_of({1, 1, 1, 1}), 0);
}

TEST_F(PacedReadsTest, AForwardedReadIsNotPacedAgain) {
  AskFrom(1);
  AskFrom(0);
  Turn();
  EXPECT_EQ(core.rounds, 1);
}

// As a watch's client does that has many to open.
TEST_F(ReadsTest, AReadThatAnAnswerBringsIsServedInTheNextTurn) {
  Make();
  api::Request request;
  request.consistency.mode = ReadMode::kSerializable;
  std::vector<int> answered;
  const auto add = [&](int number, const std::function<void()>& then) {
    Question question = [&answered, number, then](const mvcc::ReadView&,
                                                  std::unique_ptr<api::Replier> replier,
                                                  const api::Served& served) {
      answered.push_back(number);
      then();
      replier->Ok({}, served);
    };
    reads->Add(request, 0, std::move(question),
               std::make_unique<TestReplier>(clients.emplace_back()));
  };
  add(1, [&] {
    for (int i = 0; i < 100; ++i) add(3, [] {});
  });
  add(2, [] {});
  Turn();
  EXPECT_THAT(answered, testing::ElementsAre(1, 2));
  Turn();
  EXPECT_EQ(answered.size(), 102U);
}

TEST_F(ReadsTest, WhatTheDiskHasIsReadBesideTheLoop) {
  const Revision before = h.View().revision;
  h.Put("k7", "new");
  h.store().PublishFresh(clock.now);
  Make();
  Client& superseded = Ask(Get("k7", before));
  Client& unchanged = Ask(Get("k8", before));
  Turn();
  EXPECT_EQ(superseded.answers, 0);
  EXPECT_EQ(unchanged.answers, 1);
  ASSERT_TRUE(host.Work());
  EXPECT_NE(superseded.body.find(Whole(Get("k7", before))), std::string::npos);
}

TEST_F(ReadsTest, ReadsWhoseClientsAreGoneAreDropped) {
  Make();
  Client& gone = Ask(Get("k1"));
  gone.waits = false;
  Client& first = Ask(kSorted);
  Client& leaves = Ask(kSorted);
  Turn();
  leaves.waits = false;
  EXPECT_TRUE(host.Work());
  EXPECT_FALSE(host.Work());
  EXPECT_EQ(gone.answers + leaves.answers, 0);
  EXPECT_EQ(first.answers, 1);
  EXPECT_TRUE(reads->idle());
}

TEST_F(ReadsTest, ATurnServesSoManyReadsAndTheNextOneGoesOn) {
  options.tuning.reads_per_turn = 0;
  options.tuning.read_steps = 30;
  Make();
  for (int i = 0; i < 10; ++i) Ask(Get("k" + std::to_string(i)));
  const auto answered = [this] {
    int count = 0;
    for (const Client& client : clients) count += client.answers;
    return count;
  };
  Turn();
  const int in_one = answered();
  EXPECT_GT(in_one, 0);
  EXPECT_LT(in_one, 5);
  for (int i = 0; i < 10; ++i) Turn();
  EXPECT_EQ(answered(), 10);
  EXPECT_TRUE(reads->idle());
}

TEST_F(ReadsTest, AnAnswerThatMemoryHasNoRoomForIsRefused) {
  Budget little(10'000);
  options.memory = &little;
  Make();
  Client& client = Ask(kSorted);
  Turn();
  ASSERT_TRUE(host.Work());
  EXPECT_EQ(client.status.code(), StatusCode::kResourceExhausted);
  EXPECT_EQ(little.used(), 0U);
  reads.reset();
}

TEST_F(ReadsTest, ALongReadWaitsForTheMemoryOfAnEarlierOne) {
  h.Put("large", std::string(600'000, 'v'));
  Budget budget(1'000'000);
  options.memory = &budget;
  Make();
  Client& first = Ask(kSorted);
  Client& second = Ask(kSorted);
  Turn();
  while (host.Work()) Turn();
  EXPECT_EQ(budget.waiting(), 1U);
  EXPECT_EQ(second.answers, 0);
  first.source.reset();
  Turn();
  EXPECT_TRUE(host.Work());
  EXPECT_NE(second.source, nullptr);
  second.source.reset();
  reads.reset();
}

TEST_F(ReadsTest, MemoryIsHeldUntilTheAnswerIsTaken) {
  Budget enough(1'000'000);
  options.memory = &enough;
  Make();
  Client& client = Ask(kSorted);
  Turn();
  ASSERT_TRUE(host.Work());
  EXPECT_GT(enough.used(), Whole(kSorted).size());
  client.source.reset();
  EXPECT_EQ(enough.used(), 0U);
}

TEST_F(ReadsTest, ASlowClientKeepsNothingOfThePast) {
  Make();
  const std::string whole = Whole({.range = All()});
  Client& client = Ask({.range = All()});
  Turn();
  ASSERT_NE(client.source, nullptr);
  EXPECT_EQ(client.source->Take(client.body), api::PartSource::Next::kMore);
  clock.now += 2 * kSecond;
  Turn();
  const Revision before = h.View().revision;
  h.Delete(All());
  h.Compact(before);
  h.CollectAll();
  EXPECT_GE(h.View().compact_revision, before);
  Drain(client);
  EXPECT_NE(client.body.find(whole), std::string::npos);
  EXPECT_GT(client.ready, 0);
}

TEST_F(ReadsTest, AnAnswerWhoseRevisionIsCompactedMeanwhileMayBeAskedForAgain) {
  Make();
  Client& client = Ask({.range = All()});
  Turn();
  clock.now += 2 * kSecond;
  Turn();
  h.Put("k1", "new");
  h.Compact(h.View().revision);
  EXPECT_EQ(client.source->Take(client.body), api::PartSource::Next::kWait);
  ASSERT_TRUE(host.Work());
  EXPECT_EQ(client.source->Take(client.body), api::PartSource::Next::kLost);
  EXPECT_EQ(client.source->status().code(), StatusCode::kUnavailable);
}

TEST_F(ReadsTest, StalenessCountsFromTheRequest) {
  Make();
  clock.now += 100;
  Client& client = Ask(kSorted);
  Turn();
  clock.now += 6 * kSecond;
  ASSERT_TRUE(host.Work());
  Drain(client);
  const api::Served served = client.source->served();
  EXPECT_GE(served.StalenessAt(clock.now), 6 * kSecond + 100);
}

// The prefix "k1" is listed, and this node holds its lease for a second.
class LeasedReadsTest : public ReadsTest {
 protected:
  LeasedReadsTest() {
    auto facts = std::make_shared<Facts>();
    facts->read_leases = std::make_shared<ReadLeaseBoard>(replica::ListOf({"k1"}), 1);
    facts->read_leases->SetUsableUntil(0, clock.now + kSecond);
    Make().SetFacts(facts);
  }
  void ExpectFallback(const mvcc::RangeOp& op) {
    const int rounds = core.rounds;
    const Client& client = Ask(op, ReadMode::kLeased);
    Turn();
    EXPECT_EQ(client.answers, 0);
    ASSERT_EQ(core.rounds, rounds + 1);
    reads->ServeAsked(clock.now, 0);
    EXPECT_NE(client.body.find(Whole(op)), std::string::npos);
    EXPECT_EQ(client.served.mode, ReadMode::kLinearizable);
  }
};

TEST_F(LeasedReadsTest, AHeldLeaseServesTheNewestViewWithoutARound) {
  const Client& range = Ask(Get("k1"), ReadMode::kLeased);
  mvcc::TxnOp txn;
  txn.success.emplace_back(Get("k12"));
  api::Request request;
  request.consistency.mode = ReadMode::kLeased;
  Client& in_txn = clients.emplace_back();
  reads->Add(request, 0, std::move(txn), std::make_unique<TestReplier>(in_txn));
  h.Put("k1", "newest");
  Turn();
  EXPECT_NE(range.body.find("newest"), std::string::npos);
  EXPECT_EQ(range.served.mode, ReadMode::kLeased);
  EXPECT_EQ(in_txn.served.mode, ReadMode::kLeased);
  EXPECT_EQ(core.rounds, 0);
  EXPECT_EQ(core.leases_wanted, 1);
}

TEST_F(LeasedReadsTest, AReadOutsideThePrefixOrAtARevisionIsLinearizable) {
  ExpectFallback(Get("k2"));
  ExpectFallback(Get("k1", h.View().revision));
  EXPECT_EQ(core.leases_wanted, 0);
}

TEST_F(LeasedReadsTest, AReadAfterTheLeaseHasExpiredIsLinearizable) {
  clock.now += kSecond;
  ExpectFallback(Get("k1"));
  EXPECT_EQ(core.leases_wanted, 1);
}

}  // namespace
}  // namespace coppice::node
