#include "voter/attach/follower.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/mvcc/testing/harness.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

// The follower has caught up with member 0 of three, at revision 8, which is also the compaction.
// Watches deliver no events.
class FollowerTest : public testing::Test {
 protected:
  struct Member {
    Revision revision = 8;
    Micros status_latency = 0;
    Micros range_latency = 0;
    bool learner = false;
    bool down = false;
  };

  void SetUp() override {
    Replica& replica = context_.replica;
    replica.caught_up = true;
    replica.state.mode = mvcc::AttachMode::kFollowing;
    replica.revision = replica.compaction = 8;
    replica.rules = std::make_shared<auth::Rules>();
    RunFor(kSecond);
    ASSERT_TRUE(follower_.figures().connected);
  }

  // Member 0 goes down, and a ReadIndex round arrives that Raft confirms.
  void LoseMemberDuringRead() {
    members_[0].down = true;
    input_.rounds = {1};
    input_.confirmed = {{1, Index(1)}};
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
    } else if (call.method == api::Method::kStatus) {
      etcdserverpb::StatusResponse status;
      status.set_version("3.7.1");
      status.set_islearner(member.learner);
      status.set_raftappliedindex(member.revision);
      reply(status, member.status_latency);
    } else if (call.method == api::Method::kMemberList) {
      etcdserverpb::MemberListResponse list;
      for (std::uint64_t id = 1; id <= members_.size(); ++id) list.add_members()->set_id(id);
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
  Connections connections_{context_, options_};
  Relay relay_{context_, kSecond};
  Follower follower_{{context_, options_, store_.store(), connections_, relay_}, /*own_cluster=*/9};
  std::array<Member, 3> members_{};
  Input input_;
  std::map<LinkId, std::size_t> links_;
  std::multimap<Time, Reply> due_;
  std::size_t released_ = 0;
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

}  // namespace
}  // namespace coppice::attach
