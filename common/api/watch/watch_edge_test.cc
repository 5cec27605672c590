#include "common/api/watch/watch_edge.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/api/testing/fake_call.h"
#include "common/api/testing/fake_watch_source.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;
using testing::SizeIs;

class FakeAdmitter final : public WatchAdmitter {
 public:
  void Admit(const mvcc::KeyRange& range, const Consistency& consistency, Done done) override {
    last_range = range;
    last_consistency = consistency;
    if (hold) {
      held.push_back(std::move(done));
    } else {
      done(status, revision);
    }
  }

  mvcc::KeyRange last_range;
  Consistency last_consistency;
  std::vector<Done> held;
  Status status;
  Revision revision = 0;
  bool hold = false;
};

class WatchEdgeTest : public testing::Test {
 protected:
  WatchEdgeTest() { edge_.SetTerm(9); }
  etcdserverpb::WatchResponse Response(std::size_t i) {
    etcdserverpb::WatchResponse response;
    EXPECT_LT(i, call_.messages_.size());
    EXPECT_TRUE(response.ParseFromString(call_.messages_.at(i)));
    return response;
  }
  static std::string Create(const std::string& key, Revision start = 0) {
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_start_revision(start);
    request.mutable_create_request()->set_key(key);
    return request.SerializeAsString();
  }

  io::Loop loop_{"test"};
  FakeSource source_;
  FakeAdmitter admitter_;
  int wakes_ = 0;
  std::string history_ = "first";
  FakeCall call_;
  WatchEdge edge_{loop_,
                  source_,
                  admitter_,
                  {.cluster_id = 7,
                   .member_id = 8,
                   .listener_defaults = {},
                   .wake_source = [this] { ++wakes_; },
                   .history = [this] { return history_; }}};
};

TEST_F(WatchEdgeTest, ALeasedWatchIsAdmittedAsLinearizable) {
  call_.metadata_.values[kConsistencyKey] = "leased";
  call_.metadata_.any_key = true;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_TRUE(Response(0).created());
  EXPECT_EQ(admitter_.last_consistency.mode, ReadMode::kLinearizable);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, NamesTheHistoryAfterTheReadIndexRoundAndAgainAtTheEnd) {
  call_.metadata_.values[kConsistencyKey] = "linearizable";
  call_.metadata_.any_key = true;
  admitter_.hold = true;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k", 5));
  history_ = "second";
  admitter_.held.at(0)(OkStatus(), 0);
  history_ = "third";
  admitter_.hold = false;
  edge_.OnMessage(call_, Create("l"));
  edge_.OnShutdown(call_);
  EXPECT_THAT(call_.messages_, SizeIs(2));
  EXPECT_THAT(call_.headers_, ElementsAre(Pair("coppice-history", "second")));
  EXPECT_THAT(call_.trailers_, ElementsAre(Pair("coppice-history", "third")));
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, AStreamThatBeginsWithoutAReadIndexRoundNamesNoHistory) {
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k", 5));
  edge_.OnMessage(call_, Create("l"));
  edge_.OnShutdown(call_);
  EXPECT_THAT(call_.messages_, SizeIs(2));
  EXPECT_THAT(call_.headers_, IsEmpty());
  EXPECT_THAT(call_.trailers_, IsEmpty());
  edge_.OnDone(call_);
}

// A client would take that name for the one of the stream that it tried to resume.
TEST_F(WatchEdgeTest, AStreamWhoseAdmissionFailsNamesNoHistory) {
  admitter_.status = ToStatus(EtcdError::kTimeout);
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_TRUE(call_.finished_);
  EXPECT_THAT(call_.trailers_, IsEmpty());
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, AnUnknownHistoryIsNotNamed) {
  history_.clear();
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  history_ = "known";
  edge_.OnShutdown(call_);
  EXPECT_THAT(call_.headers_, IsEmpty());
  EXPECT_THAT(call_.trailers_, IsEmpty());
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, EtcdsOwnMessagesGoInAndComeOut) {
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_EQ(admitter_.last_range, mvcc::KeyRange::FromWire("k", ""));
  EXPECT_EQ(admitter_.last_consistency.mode, ReadMode::kLinearizable);
  EXPECT_TRUE(Response(0).created());
  EXPECT_EQ(Response(0).header().cluster_id(), 7U);
  EXPECT_EQ(Response(0).header().member_id(), 8U);
  EXPECT_EQ(Response(0).header().raft_term(), 9U);
  mvccpb::Event event;
  event.mutable_kv()->set_key("k");
  event.mutable_kv()->set_mod_revision(11);
  source_.Emit(0, 11, {event.SerializeAsString()});
  ASSERT_EQ(Response(1).events_size(), 1);
  EXPECT_EQ(Response(1).events(0).kv().mod_revision(), 11);
  EXPECT_EQ(Response(1).header().revision(), 11);
  EXPECT_GT(wakes_, 0);
  edge_.OnDone(call_);
  EXPECT_EQ(edge_.streams(), 0U);
}

TEST_F(WatchEdgeTest, AStreamsWatchesHaveABoundAndLeaveTheBudgetToRequests) {
  Budget memory(1U << 20);
  WatchEdge edge(loop_, source_, admitter_,
                 {.cluster_id = 7, .member_id = 8, .listener_defaults = {}, .memory = &memory});
  edge.OnStart(call_);
  int created = 0;
  for (int i = 0; i < 10'000; ++i) edge.OnMessage(call_, Create("k" + std::to_string(i)));
  for (std::size_t i = 0; i < call_.messages_.size(); ++i)
    created += Response(i).canceled() ? 0 : 1;
  EXPECT_GT(created, 200);
  EXPECT_LT(created, 4000);
  EXPECT_EQ(memory.used(), 0U);
  edge.OnDone(call_);
}

TEST_F(WatchEdgeTest, AStreamForWhichNoMemoryIsLeftEndsAsUnavailable) {
  Budget held(SIZE_MAX);
  const Budget clients(SIZE_MAX);
  const mvcc::WatchMemory memory(held, clients, PlanMemory({.limit = 1U << 30}));
  const mvcc::WatchMemory::Charge others(&memory, 1U << 30);
  WatchEdge edge(loop_, source_, admitter_, {.watch_memory = &memory});
  edge.OnStart(call_);
  EXPECT_EQ(call_.status_, MakeStatus(StatusCode::kUnavailable, mvcc::kNoWatchMemory));
  EXPECT_EQ(edge.streams(), 0U);
}

TEST_F(WatchEdgeTest, AdmissionRaisesTheRevisionItOpensAt) {
  admitter_.revision = 12;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_THAT(call_.messages_, IsEmpty());
  source_.revision_ = 12;
  source_.entries[0].watcher->sink->OnReady(*source_.entries[0].watcher);
  edge_.Poll(0);
  EXPECT_EQ(Response(0).header().revision(), 12);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, AStreamEndsAsUnavailableWhenItsServerGoes) {
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  edge_.OnShutdown(call_);
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kStopped));
  edge_.OnShutdown(call_);
  edge_.OnMessage(call_, Create("l"));
  edge_.OnDone(call_);
  EXPECT_EQ(edge_.streams(), 0U);
}

TEST_F(WatchEdgeTest, NobodyResumesAWatchOfAClusterThatWasReplaced) {
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  edge_.ClusterReplaced();
  edge_.OnShutdown(call_);
  // etcd's clients resume after Unavailable and Internal.
  EXPECT_EQ(call_.status_.code(), StatusCode::kFailedPrecondition);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, BadMetadataIsRefused) {
  call_.metadata_.values[kConsistencyKey] = "sometimes";
  call_.metadata_.any_key = true;
  edge_.OnStart(call_);
  EXPECT_EQ(call_.status_.code(), StatusCode::kInvalidArgument);
  edge_.OnMessage(call_, Create("k"));
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, AnAdmissionWaitsForALeaderEvenOnAStreamThatRequiresOne) {
  call_.metadata_.flag = true;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_TRUE(Response(0).created());
  EXPECT_FALSE(admitter_.last_consistency.require_leader);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, ABacklogOfRequestsStopsTheClientBeforeItEndsTheStream) {
  admitter_.hold = true;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  etcdserverpb::WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(5);
  const std::string cancel = request.SerializeAsString();
  while (call_.reading_ && !call_.finished_) edge_.OnMessage(call_, cancel);
  for (int in_transit = 0; in_transit < 10'000; ++in_transit) edge_.OnMessage(call_, cancel);
  admitter_.held[0](OkStatus(), 0);
  EXPECT_FALSE(call_.finished_);
  EXPECT_TRUE(call_.reading_);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, AdmissionThatComesAfterTheCallIsDropped) {
  admitter_.hold = true;
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  ASSERT_THAT(admitter_.held, SizeIs(1));
  edge_.OnDone(call_);
  admitter_.held[0](OkStatus(), 5);
  EXPECT_THAT(source_.entries, IsEmpty());
}

TEST_F(WatchEdgeTest, FailedRoundEndsTheStream) {
  admitter_.status = MakeStatus(StatusCode::kUnavailable, "etcdserver: request timed out");
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  EXPECT_EQ(call_.status_.code(), StatusCode::kUnavailable);
  edge_.OnDone(call_);
}

TEST_F(WatchEdgeTest, ClientThatReadsNothingStopsItsWatchersOnly) {
  edge_.OnStart(call_);
  edge_.OnMessage(call_, Create("k"));
  call_.unsent_ = rpc::Call::kHighWater;
  source_.Emit(0, 11, {"e"});
  EXPECT_FALSE(source_.ById(0).watcher->sink->writable);
  call_.unsent_ = 0;
  edge_.OnDrained(call_);
  EXPECT_TRUE(source_.ById(0).watcher->sink->writable);
  edge_.OnDone(call_);
}

}  // namespace
}  // namespace coppice::api
