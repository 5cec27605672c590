// Watches with a start revision, which open without a ReadIndex round.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"
#include "common/api/testing/watch_session_fixture.h"
#include "common/api/watch/watch_edge.h"
#include "common/auth/simple_token.h"
#include "common/auth/testing/test_rules.h"

namespace coppice::api {
namespace {

ListenerDefault LocalWatches() {
  ListenerDefault listener;
  listener.local_watches = true;
  return listener;
}

class WatchStartTest : public testing::Test, private WatchAdmitter {
 protected:
  using Responses = std::vector<Response>;

  WatchStartTest() {
    edge_.SetTerm(9);
    driven_.Turn();
  }
  ~WatchStartTest() override { edge_.OnDone(call_); }

  void Ask(std::string_view consistency, std::string_view max_staleness = "") {
    call_.metadata_.values[kConsistencyKey] = consistency;
    call_.metadata_.values[kMaxStalenessKey] = max_staleness;
    call_.metadata_.any_key = true;
  }
  void EnableAuthAndLogIn() {
    rules_.Apply(auth::RootAndAlice());
    const auth::Rules& now = *rules_.now;
    token_ = auth::EncodeSimpleToken(
        {"alice", now.EpochOf(*now.FindUser("alice")), now.sessions->NewSession(1)}, now.token_key);
    call_.metadata_.token = token_;
  }
  void Send(const std::string& message) {
    if (!std::exchange(started_, true)) edge_.OnStart(call_);
    edge_.OnMessage(call_, message);
  }
  void Create(Revision start, const std::string& key = "a") {
    Send(CreateMessage({.key = key, .start = start}));
  }
  // Answers the oldest admission, and returns what it asked for.
  Consistency Answer(const Status& status = OkStatus()) {
    const auto [consistency, done] = asked_.at(0);
    asked_.pop_front();
    done(status, 0);
    return consistency;
  }
  Responses Take() {
    Responses responses;
    for (const std::string& message : std::exchange(call_.messages_, {})) {
      responses.push_back(Decode(message));
    }
    return responses;
  }

  void Admit(const mvcc::KeyRange& /*range*/, const Consistency& consistency, Done done) override {
    asked_.emplace_back(consistency, std::move(done));
  }
  bool AdmitsAtOnce(const Consistency& /*consistency*/) override { return at_once_; }

  DrivenLoop driven_;
  auth::TestRules rules_;
  FakeNode leader_;
  Authenticator authenticator_{driven_.loop(),
                               {.rules = [this] { return rules_.now.get(); },
                                .cluster_id = [] { return auth::kTestCluster; },
                                .node = &leader_}};
  HighWaterMarks marks_;
  FakeSource source_;  // at revision 10
  FakeCall call_;
  std::string token_;
  std::deque<std::pair<Consistency, Done>> asked_;
  bool at_once_ = false;
  bool started_ = false;
  WatchEdge edge_{driven_.loop(),
                  source_,
                  *this,
                  {.cluster_id = 7,
                   .member_id = 8,
                   .listener_defaults = {{},
                                         {{.mode = ReadMode::kBounded, .max_staleness = 5}},
                                         LocalWatches(),
                                         {{ReadMode::kSerializable, std::nullopt}, {"a"}}},
                   .authenticator = &authenticator_,
                   .marks = &marks_}};
};

TEST_F(WatchStartTest, OnlyAWatchWithoutAStartNeedsARound) {
  Create(5);
  Create(0);
  Create(99);
  EXPECT_EQ(Answer().mode, ReadMode::kSerializable);
  EXPECT_EQ(Answer().mode, ReadMode::kLinearizable);
  EXPECT_EQ(Answer().mode, ReadMode::kSerializable);
  EXPECT_EQ(Take().size(), 3U);
}

TEST_F(WatchStartTest, AListenersDefaultWithPrefixesDoesNotApply) {
  call_.listener_ = 3;
  Create(0);
  EXPECT_EQ(Answer().mode, ReadMode::kLinearizable);
}

TEST_F(WatchStartTest, ALocalStartNeedsNoRoundUnlessTheStreamAsksForOne) {
  call_.listener_ = 2;
  Create(0);
  EXPECT_EQ(Answer().mode, ReadMode::kSerializable);
  EXPECT_EQ(Take(), (Responses{{.header = 10, .created = true}}));
  edge_.OnDone(call_);
  started_ = false;
  Ask("linearizable");
  Create(0);
  EXPECT_EQ(Answer().mode, ReadMode::kLinearizable);
}

TEST_F(WatchStartTest, ALocalStartIsNotBeforeWhatTheConnectionHasWrittenOrRead) {
  call_.listener_ = 2;
  rpc::ConnectionState connection;
  call_.connection_ = &connection;
  auto& own = connection.As<OwnRevisions>();
  own.written.revision = 11;
  at_once_ = true;
  Create(0);
  own.read.revision = 12;
  at_once_ = false;
  Create(0);
  Answer();
  EXPECT_EQ(Take(), Responses());
  for (std::size_t id = 0; id < 2; ++id) {
    mvcc::Watcher& watcher = *source_.entries.at(id).watcher;
    ++source_.revision_;
    watcher.sink->OnReady(watcher);
    edge_.Poll(driven_.loop().now());
    EXPECT_EQ(Take(), (Responses{{.header = source_.revision_,
                                  .id = static_cast<std::int64_t>(id),
                                  .created = true}}));
  }
}

TEST_F(WatchStartTest, ALocalStartWithAuthenticationNeedsFreshRules) {
  call_.listener_ = 2;
  EnableAuthAndLogIn();
  Create(0);
  EXPECT_EQ(Answer().max_staleness, kSecond);
}

TEST_F(WatchStartTest, AStreamThatAsksForLinearizableKeepsItsRound) {
  at_once_ = true;
  Ask("linearizable");
  Create(5);
  EXPECT_EQ(Answer().mode, ReadMode::kLinearizable);
}

TEST_F(WatchStartTest, AStreamThatAsksForABoundKeepsIt) {
  at_once_ = true;
  Ask("bounded", "2s");
  Create(5);
  EXPECT_EQ(Answer().max_staleness, 2 * kSecond);
}

TEST_F(WatchStartTest, AListenersBoundDoesNotApplyButAMinimumRevisionDoes) {
  call_.listener_ = 1;
  call_.metadata_.values[kMinRevisionKey] = "7/9";
  call_.metadata_.any_key = true;
  Create(5);
  const Consistency asked = Answer();
  EXPECT_EQ(asked.mode, ReadMode::kSerializable);
  EXPECT_FALSE(asked.max_staleness.has_value());
  EXPECT_EQ(asked.min_revision, 9);
  EXPECT_EQ(asked.session_cluster, 7U);
}

TEST_F(WatchStartTest, ResponsesKeepTheOrderOfRequestsBehindARound) {
  at_once_ = true;
  Create(0);
  Create(5);
  Send(CancelMessage(1));
  Create(-1);
  Create(6);
  EXPECT_EQ(Take(), Responses{});
  Answer();
  std::vector<std::pair<std::int64_t, bool>> answered;
  for (const Response& response : Take()) answered.emplace_back(response.id, response.canceled);
  EXPECT_EQ(answered,
            (decltype(answered){{0, false}, {1, false}, {1, true}, {-1, true}, {2, false}}));
  EXPECT_TRUE(asked_.empty());
}

TEST_F(WatchStartTest, CreatedIsNotBelowTheMarkAndProgressWaitsForTheSource) {
  at_once_ = true;
  marks_.revision.Raise(15);
  Create(12);
  Create(16);
  Send(kProgressMessage);
  edge_.Poll(driven_.loop().now());
  EXPECT_EQ(Take(),
            (Responses{{.header = 15, .created = true}, {.header = 15, .id = 1, .created = true}}));
  source_.Emit(0, 12, {"e"});
  source_.revision_ = 15;
  edge_.Poll(driven_.loop().now());
  EXPECT_EQ(Take(), (Responses{{.header = 12, .events = 1}, {.header = 15, .id = -1}}));
}

TEST_F(WatchStartTest, EventsAndCompactionsRaiseTheMarks) {
  at_once_ = true;
  Create(5);
  source_.Emit(0, 11, {"e"});
  source_.Cancel(0, 13, "compacted");
  EXPECT_EQ(marks_.revision.get(), 11);
  EXPECT_EQ(marks_.compaction.get(), 13);
}

TEST_F(WatchStartTest, AWatchThatItsSourceCannotOpenEndsTheStreamInTime) {
  at_once_ = source_.hold = true;
  Create(5);
  driven_.Turn(6 * kSecond);
  EXPECT_FALSE(call_.finished_);
  driven_.Turn(kSecond);
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kTimeout));
}

TEST_F(WatchStartTest, WithAuthenticationTheRulesAreAtMostASecondOld) {
  EnableAuthAndLogIn();
  Create(5);
  EXPECT_EQ(Answer().max_staleness, kSecond);
  marks_.rules_changed_at.Raise(driven_.loop().now() - 230 * kMillisecond);
  Create(5);
  EXPECT_EQ(Answer().max_staleness, 200 * kMillisecond)
      << "nor older than a change that this process relayed";
  EXPECT_EQ(Take(),
            (Responses{{.header = 10, .created = true}, {.header = 10, .id = 1, .created = true}}));
}

TEST_F(WatchStartTest, ASerializableStreamNeedsNoFreshRules) {
  EnableAuthAndLogIn();
  at_once_ = true;  // but the serving node enforces --auth-max-staleness
  Ask("serializable");
  Create(5);
  EXPECT_EQ(Answer().mode, ReadMode::kSerializable);
  EXPECT_EQ(Take().size(), 1U);
}

TEST_F(WatchStartTest, ARefusalIsConfirmedByARound) {
  EnableAuthAndLogIn();
  at_once_ = true;
  Create(5, "z");
  Answer();
  EXPECT_EQ(Answer(ToStatus(EtcdError::kTimeout)).mode, ReadMode::kLinearizable);
  EXPECT_EQ(Take(), Responses{});
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kTimeout));
}

TEST_F(WatchStartTest, StaleRulesRefuseNoWatchForLackOfAQuorum) {
  EnableAuthAndLogIn();
  Ask("serializable");
  Create(5);
  Answer();
  Take();
  Create(5, "z");
  Answer();
  EXPECT_EQ(Answer(ToStatus(EtcdError::kTimeout)).mode, ReadMode::kLinearizable);
  EXPECT_EQ(Take(), Responses{});
  driven_.Turn(kSecond);
  Answer();
  Answer();
  EXPECT_TRUE(Take().at(0).canceled);
  EXPECT_FALSE(call_.finished_);
}

TEST_F(WatchStartTest, ATokenMeansThatAuthenticationMayBeOn) {
  call_.metadata_.token = "issued elsewhere";
  Create(5);
  EXPECT_EQ(Answer().max_staleness, kSecond);
}

TEST_F(WatchStartTest, AfterARelayedAuthEnableTheRulesMustBeNewerThanIt) {
  marks_.auth_enabled_at.Raise(driven_.loop().now() - 5 * kSecond);
  Create(5);
  EXPECT_EQ(Answer().max_staleness, 5 * kSecond);
}

TEST_F(WatchStartTest, AnAdmissionThatRevealsAuthenticationIsRepeatedWithABound) {
  call_.common_name_ = "alice";
  Create(5);
  rules_.Apply(auth::RootAndAlice());
  EXPECT_EQ(Answer().mode, ReadMode::kSerializable);
  EXPECT_EQ(Take(), Responses{});
  EXPECT_EQ(Answer().max_staleness, kSecond);
  EXPECT_EQ(Take(), (Responses{{.header = 10, .created = true}}));
}

}  // namespace
}  // namespace coppice::api
