#include "voter/attach/follower.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <initializer_list>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/mvcc/testing/harness.h"
#include "etcd/rpc.pb.h"
#include "voter/attach/test_snapshot.h"

namespace coppice::attach {
namespace {

// The follower has caught up with member 0 of three, at revision 8, which is also the compaction.
// It has compared one snapshot. Watches deliver no events.
class FollowerTest : public testing::Test {
 protected:
  struct Member {
    Revision revision = 8;
    Micros status_latency = 0;
    Micros range_latency = 0;
    bool learner = false;
    bool down = false;
    Micros snapshot_latency = 0;
    bool snapshot_fails = false;
    std::uint64_t listed = 3;  // members
  };

  void SetUp() override {
    Replica& replica = context_.replica;
    replica.caught_up = true;
    replica.state.mode = mvcc::AttachMode::kFollowing;
    replica.revision = replica.compaction = 8;
    replica.rules = std::make_shared<auth::Rules>();
    for (int i = 2; i <= 8; ++i) {
      store_.Put(std::to_string(i), "v");
      etcd_.Put(std::to_string(i), "v");
      restored_.Put(std::to_string(i), i == 3 ? "other" : "v");
    }
    RunFor(kSecond);
    ASSERT_TRUE(follower_.figures().connected);
    ASSERT_EQ(std::exchange(snapshots_, 0), 1);
  }

  void Read() {
    input_.rounds = {++round_};
    input_.confirmed = {{round_, Index(1)}};
  }
  // The members go down for a second, and come back as `as`.
  void Restart(std::initializer_list<std::size_t> indexes, const Member& as) {
    for (const std::size_t index : indexes) members_[index].down = true;
    RunFor(kSecond);
    for (const std::size_t index : indexes) members_[index] = as;
  }

  // Member 0 goes down, and a ReadIndex round arrives that Raft confirms.
  void LoseMemberDuringRead() {
    members_[0].down = true;
    Read();
  }

  void RunFor(Micros duration) {
    for (const Time end = context_.now + duration; context_.now < end;) {
      context_.now += 10 * kMillisecond;
      while (!due_.empty() && due_.begin()->first <= context_.now) {
        input_.replies.push_back(due_.extract(due_.begin()).mapped());
      }
      connections_.Take(input_.replies);
      follower_.Step(std::exchange(input_, {}));
      connections_.Step(/*leads=*/true, follower_.link());
      const Output out = std::exchange(context_.out, {});
      released_ += out.rounds.size();
      if (out.proposal) proposal_ = *out.proposal;
      links_.insert(out.connect.begin(), out.connect.end());
      for (const Call& call : out.calls) Answer(call);
      for (const Job& job : out.jobs) {
        job.work();
        due_.emplace(context_.now, Reply{.id = job.id});
      }
      for (const auto& answer : out.answers) answered_ += answer.again ? 0 : 1;
    }
  }

  void Answer(const Call& call) {
    if (call.kind == Call::Kind::kScrape) return;
    const std::size_t index = links_.at(call.link);
    const Member& member = members_[index];
    etcdserverpb::ResponseHeader header;
    header.set_member_id(index + 1);
    header.set_revision(member.revision);
    const auto reply = [&](auto response, Micros latency = 0, Status status = OkStatus()) {
      *response.mutable_header() = header;
      due_.emplace(context_.now + latency, Reply{.id = call.id,
                                                 .last = call.kind != Call::Kind::kStream,
                                                 .status = std::move(status),
                                                 .message = response.SerializeAsString(),
                                                 .link = call.link});
    };
    if (member.down) {
      reply(etcdserverpb::RangeResponse(), 0, MakeStatus(StatusCode::kUnavailable, "down"));
    } else if (call.method == api::Method::kSnapshot) {
      ++snapshots_;
      due_.emplace(context_.now + member.snapshot_latency,
                   Reply{.id = call.id,
                         .status = member.snapshot_fails
                                       ? MakeStatus(StatusCode::kResourceExhausted, "disk full")
                                       : OkStatus(),
                         .file = std::make_shared<TestSnapshot>(source_->store())});
    } else if (call.method == api::Method::kStatus) {
      etcdserverpb::StatusResponse status;
      status.set_version("3.7.1");
      status.set_islearner(member.learner);
      status.set_raftappliedindex(member.revision);
      reply(status, member.status_latency);
    } else if (call.method == api::Method::kMemberList) {
      etcdserverpb::MemberListResponse list;
      for (std::uint64_t id = 1; id <= member.listed; ++id) list.add_members()->set_id(id);
      reply(list);
    } else if (call.method == api::Method::kWatch) {
      etcdserverpb::WatchResponse created;
      created.set_created(true);
      reply(created);
    } else if (call.method == api::Method::kRange) {
      etcdserverpb::RangeRequest request;
      ASSERT_TRUE(request.ParseFromString(call.request));
      const bool future = request.revision() > member.revision;
      reply(etcdserverpb::RangeResponse(), member.range_latency,
            future ? api::ToStatus(api::EtcdError::kFutureRev) : OkStatus());
    } else {
      reply(etcdserverpb::AuthStatusResponse());
    }
  }

  static Options ThreeMembers() {
    Options options;
    options.endpoints = {"a", "b", "c"};
    return options;
  }

  Context context_;
  const Options options_ = ThreeMembers();
  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness etcd_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness restored_{std::make_unique<mvcc::testing::MemoryPlace>()};
  mvcc::testing::Harness* source_ = &etcd_;  // of snapshots
  Connections connections_{context_, options_};
  Relay relay_{context_, kSecond};
  Follower follower_{{context_, options_, store_.store(), connections_, relay_}, /*own_cluster=*/9};
  std::array<Member, 3> members_{};
  Input input_;
  std::map<LinkId, std::size_t> links_;
  std::multimap<Time, Reply> due_;
  std::uint64_t round_ = 0;
  std::size_t released_ = 0;
  int answered_ = 0;
  int snapshots_ = 0;
  std::string proposal_;  // the last one
};

TEST_F(FollowerTest, AReadWaitsForTheNextMembersCheckAndItsBarrierAtTheSameTime) {
  members_[1] = {.status_latency = 2 * kSecond, .range_latency = 4 * kSecond};
  LoseMemberDuringRead();
  RunFor(4 * kSecond);
  EXPECT_EQ(released_, 0U);
  RunFor(kSecond);
  EXPECT_EQ(released_, 1U);
}

TEST_F(FollowerTest, TheBarrierOfAMemberThatFailsItsCheckReleasesNoRead) {
  members_[1] = {.status_latency = kSecond, .learner = true};
  members_[2].revision = 9;
  LoseMemberDuringRead();
  RunFor(5 * kSecond);
  ASSERT_TRUE(follower_.figures().connected);
  EXPECT_EQ(released_, 0U);
  context_.replica.revision = 9;
  RunFor(kSecond);
  EXPECT_EQ(released_, 1U);
}

// Each barrier fails at once, because it names a revision that the restored etcd lacks.
TEST_F(FollowerTest, AWaitingReadDoesNotHideARestore) {
  members_[1] = members_[2] = {.revision = 5, .status_latency = kSecond};
  LoseMemberDuringRead();
  RunFor(10 * kSecond);
  EXPECT_EQ(released_, 0U);
  EXPECT_THAT(proposal_, testing::HasSubstr("revision went back from 8 to 5"));
}

TEST_F(FollowerTest, ARollingRestartNeedsNoSnapshot) {
  for (const std::size_t index : {0, 1, 2, 0, 1, 2}) {
    Restart({index}, {});
    Read();
    RunFor(kSecond);
    EXPECT_EQ(released_, round_);
  }
  EXPECT_EQ(snapshots_, 0);
}

TEST_F(FollowerTest, AfterAllConnectionsBrokeReadsWaitForAComparisonAndWritesDoNot) {
  Restart({0, 1, 2}, {.snapshot_latency = 5 * kSecond});
  Read();
  RunFor(2 * kSecond);
  input_.questions.push_back({{}, api::Method::kPut, {}, kNever});
  RunFor(2 * kSecond);
  EXPECT_EQ(released_, 0U);
  EXPECT_EQ(answered_, 1);
  RunFor(3 * kSecond);
  EXPECT_EQ(released_, 1U);
  LoseMemberDuringRead();
  members_[1].down = true;
  RunFor(kSecond);
  EXPECT_EQ(released_, 2U);
  EXPECT_EQ(snapshots_, 1);
}

TEST_F(FollowerTest, ARestoreWithTheSameRevisionAndIndexIsFoundBeforeAnyRead) {
  source_ = &restored_;
  Restart({0, 1, 2}, {});
  Read();
  RunFor(5 * kSecond);
  EXPECT_EQ(released_, 0U);
  EXPECT_THAT(proposal_, testing::HasSubstr("as etcd wrote it at revision 3"));
}

TEST_F(FollowerTest, AFailingComparisonServesNothingAndBacksOff) {
  Restart({0, 1, 2}, {.snapshot_fails = true});
  Read();
  RunFor(120 * kSecond);
  EXPECT_EQ(released_, 0U);
  EXPECT_EQ(snapshots_, 7);
  members_ = {};
  RunFor(20 * kSecond);
  EXPECT_EQ(released_, 1U);
}

TEST_F(FollowerTest, ARoundThatAnotherLeaderCompletedReplacesTheComparison) {
  const Time before = context_.now;
  Restart({0, 1, 2}, {.snapshot_latency = 20 * kSecond});
  Read();
  RunFor(2 * kSecond);
  connections_.Witness(before);
  RunFor(kSecond);
  EXPECT_EQ(released_, 0U);
  connections_.Witness(context_.now);
  RunFor(100 * kMillisecond);
  EXPECT_EQ(released_, 1U);
}

TEST_F(FollowerTest, MembersThatKeptTheirQuorumDoNotVouchForAForcedNewCluster) {
  source_ = &restored_;
  Restart({0}, {.listed = 1});
  RunFor(2 * kSecond);
  members_[1].down = members_[2].down = true;
  RunFor(kSecond);
  Read();
  RunFor(5 * kSecond);
  EXPECT_EQ(released_, 0U);
  EXPECT_THAT(proposal_, testing::HasSubstr("as etcd wrote it at revision 3"));
}

}  // namespace
}  // namespace coppice::attach
