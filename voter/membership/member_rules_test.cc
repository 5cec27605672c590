#include "voter/membership/member_rules.h"

#include <gtest/gtest.h>

#include <set>
#include <string>

#include "common/api/errors.h"

namespace coppice::voter {
namespace {

using api::EtcdError;
using replica::Membership;

std::string UrlOf(std::uint64_t id) {
  return "http://host" + std::to_string(id) + ":2380";
}

Membership Started(std::initializer_list<std::uint64_t> ids) {
  Membership members;
  for (const std::uint64_t id : ids) {
    members.members.push_back({NodeId(id),
                               "v" + std::to_string(id),
                               {UrlOf(id)},
                               false,
                               false,
                               replica::kFirstDirectory});
  }
  return members;
}

replica::MemberAdd Add(std::uint64_t id, bool learner = false) {
  return {{NodeId(id), "", {UrlOf(id)}, learner, false, 0}};
}

class MemberRules : public testing::Test {
 protected:
  // As the leader, 1, sees it.
  StatusOr<ChangedMembers> Change(const Membership& now, const replica::MemberChange& change) {
    const MemberHealth health{NodeId(1), [this](NodeId id) { return !down_.contains(id.value()); },
                              [this](NodeId) { return caught_up_; }};
    return ChangeMembers(now, change, health);
  }
  void ExpectRefused(const Membership& now, const replica::MemberChange& change, EtcdError error) {
    const auto changed = Change(now, change);
    EXPECT_EQ(changed.status(), api::ToStatus(error));
  }

  std::set<std::uint64_t> down_;
  double caught_up_ = 1;
};

TEST_F(MemberRules, AVoterIsAddedAndStartsWithOneDirectory) {
  auto changed = Change(Started({1, 3}), Add(2));
  ASSERT_TRUE(changed.ok()) << changed.status();
  EXPECT_EQ(changed->member, NodeId(2));
  const Membership added = changed->members;
  EXPECT_EQ(added.members[1].id, NodeId(2)) << "by id";
  EXPECT_EQ(ConfigurationOf(added).voters, (std::vector{NodeId(1), NodeId(3)}));
  EXPECT_EQ(ConfigurationOf(added).learners, std::vector{NodeId(2)}) << "no vote before it is here";
  const Membership voting = Change(added, replica::MemberVotes{NodeId(2)})->members;
  EXPECT_EQ(ConfigurationOf(voting).voters, (std::vector{NodeId(1), NodeId(2), NodeId(3)}));

  EXPECT_EQ(Change(added, replica::MemberStart{{"http://other:1"}, "v2", 7}).status().code(),
            StatusCode::kNotFound);
  changed = Change(added, replica::MemberStart{{"https://host2:2380"}, "v2", 7});
  ASSERT_TRUE(changed.ok()) << changed.status();
  EXPECT_EQ(changed->members.Find(NodeId(2))->name, "v2");
  const Membership started = changed->members;
  EXPECT_EQ(Change(started, replica::MemberStart{{UrlOf(2)}, "v2", 7})->members, started);
  for (const std::uint64_t member : {1, 2}) {
    EXPECT_EQ(Change(started, replica::MemberStart{{UrlOf(member)}, "v2", 8}).status().code(),
              StatusCode::kFailedPrecondition);
  }
}

TEST_F(MemberRules, NothingIsChangedThatWouldStopTheCluster) {
  EXPECT_TRUE(Change(Started({1}), Add(2)).ok()) << "one may always grow";
  ExpectRefused(Started({1}), replica::MemberRemove{NodeId(1)}, EtcdError::kMemberNotEnoughStarted);
  const Membership growing = Change(Started({1}), Add(2))->members;
  ExpectRefused(growing, Add(3), EtcdError::kMemberNotEnoughStarted);
  EXPECT_TRUE(Change(growing, replica::MemberRemove{NodeId(2)}).ok());

  down_ = {3};
  ExpectRefused(Started({1, 2, 3}), replica::MemberRemove{NodeId(2)}, EtcdError::kUnhealthy);
  EXPECT_TRUE(Change(Started({1, 2, 3}), replica::MemberRemove{NodeId(3)}).ok()) << "it is down";
  ExpectRefused(Started({1, 2, 3}), Add(4), EtcdError::kUnhealthy);
  EXPECT_TRUE(Change(Started({1, 2, 3, 5, 6}), Add(4)).ok());
}

TEST_F(MemberRules, WhoIsRemovedIsRemembered) {
  const auto changed = Change(Started({1, 2, 3}), replica::MemberRemove{NodeId(2)});
  ASSERT_TRUE(changed.ok());
  EXPECT_TRUE(changed->members.HasRemoved(NodeId(2)));
  ExpectRefused(changed->members, replica::MemberRemove{NodeId(2)}, EtcdError::kMemberNotFound);

  // Or a client that adds and removes a million makes every configuration longer.
  const Membership added = Change(Started({1, 2, 3}), Add(4))->members;
  EXPECT_EQ(Change(added, replica::MemberRemove{NodeId(4)})->members, Started({1, 2, 3}));
}

TEST_F(MemberRules, ALearnerIsPromotedOnceItHasCaughtUp) {
  const Membership members = Change(Started({1, 2, 3}), Add(4, true))->members;
  EXPECT_EQ(ConfigurationOf(members).learners, std::vector{NodeId(4)});
  ExpectRefused(members, Add(5, true), EtcdError::kTooManyLearners);
  caught_up_ = 0.5;
  ExpectRefused(members, replica::MemberPromote{NodeId(4)}, EtcdError::kLearnerNotReady);
  caught_up_ = 0.95;
  const auto promoted = Change(members, replica::MemberPromote{NodeId(4)});
  ASSERT_TRUE(promoted.ok());
  EXPECT_EQ(ConfigurationOf(promoted->members).voters.size(), 4U);
  ExpectRefused(promoted->members, replica::MemberPromote{NodeId(4)}, EtcdError::kMemberNotLearner);
}

TEST_F(MemberRules, AnAddressBelongsToOne) {
  replica::MemberAdd taken = Add(4);
  taken.member.peer_urls = {"https://host2:2380"};
  ExpectRefused(Started({1, 2, 3}), taken, EtcdError::kPeerUrlExist);
  ExpectRefused(Started({1, 2, 3}), replica::MemberUpdate{NodeId(1), {UrlOf(2)}},
                EtcdError::kPeerUrlExist);
  ExpectRefused(Started({1, 2, 3}), replica::MemberUpdate{NodeId(9), {UrlOf(9)}},
                EtcdError::kMemberNotFound);
  const auto moved = Change(Started({1, 2, 3}), replica::MemberUpdate{NodeId(1), {UrlOf(9)}});
  ASSERT_TRUE(moved.ok());
  EXPECT_EQ(moved->members.Find(NodeId(1))->peer_urls.front(), UrlOf(9));
}

// The leader is member 1.
class Replacement : public testing::Test {
 protected:
  // Leads for `seconds`, in which it hears the members `live`.
  void Lead(int seconds, std::initializer_list<std::uint64_t> live) {
    silence_.Step(now_);
    for (int i = 0; i < seconds; ++i) {
      silence_.Step(now_ += kSecond);
      for (const std::uint64_t id : live) silence_.Heard(NodeId(id));
    }
  }
  Status Apply(const replica::MemberChange& change) {
    const MemberHealth health{NodeId(1), nullptr, nullptr, 1, &silence_, 60 * kSecond};
    COPPICE_ASSIGN_OR_RETURN(changed_, ChangeMembers(members_, change, health));
    members_ = changed_.members;
    return OkStatus();
  }
  // The voter at the address of founder `host` asks with `directory`, and would get `id`.
  Status Replace(std::uint64_t host, std::uint64_t directory, std::uint64_t id) {
    return Apply(
        replica::MemberReplace{{{UrlOf(host)}, "v" + std::to_string(host), directory}, NodeId(id)});
  }
  static void ExpectWaits(const Status& status, const std::string& reason) {
    EXPECT_EQ(status.code(), StatusCode::kFailedPrecondition);
    EXPECT_NE(MessageOf(status).find(reason), std::string::npos) << status;
  }

  Membership members_ = Started({1, 2, 3});
  ChangedMembers changed_;
  Silence silence_{0, kSecond};
  Time now_ = 0;
};

TEST_F(Replacement, AfterAMinuteOneEntrySwapsTheVoterForARaftLearner) {
  Lead(59, {2});
  ExpectWaits(Replace(3, 7, 30), "silent for 60 s");
  Lead(1, {2});
  ASSERT_TRUE(Replace(3, 7, 30).ok());
  EXPECT_EQ(changed_.member, NodeId(30));
  EXPECT_EQ(changed_.replaced, NodeId(3));
  EXPECT_TRUE(members_.HasRemoved(NodeId(3)));
  EXPECT_EQ(members_.Find(NodeId(30))->directory, 7U);
  EXPECT_EQ(ConfigurationOf(members_).voters, (std::vector{NodeId(1), NodeId(2)}));
  EXPECT_EQ(ConfigurationOf(members_).learners, std::vector{NodeId(30)});
}

TEST_F(Replacement, ARepeatedRequestGetsTheSameMember) {
  Lead(60, {2});
  ASSERT_TRUE(Replace(3, 7, 30).ok());
  const Membership once = members_;
  ASSERT_TRUE(Replace(3, 7, 31).ok());
  EXPECT_EQ(changed_.member, NodeId(30));
  EXPECT_EQ(members_, once);
}

TEST_F(Replacement, TheOthersMustBeALiveQuorum) {
  members_ = Started({1, 2, 3, 4});
  Lead(60, {2});
  ExpectWaits(Replace(3, 7, 30), "only 2 of the other voters are live, and a quorum is 3");
  Lead(1, {2, 4});
  EXPECT_TRUE(Replace(3, 7, 30).ok());
}

TEST_F(Replacement, TwoOfFiveAreReplacedOneAfterTheOther) {
  members_ = Started({1, 2, 3, 4, 5});
  Lead(60, {2, 3});
  ASSERT_TRUE(Replace(4, 7, 40).ok());
  ExpectWaits(Replace(5, 8, 50), "one at a time");
  Lead(1, {2, 3, 40});
  ExpectWaits(Replace(4, 9, 41), "silent for 60 s");
  Lead(60, {2, 3});
  ASSERT_TRUE(Replace(4, 9, 41).ok()) << "its second volume was lost too";
  ASSERT_TRUE(Apply(replica::MemberVotes{NodeId(41)}).ok());
  EXPECT_TRUE(Replace(5, 8, 50).ok());
}

TEST_F(Replacement, ARaftLearnerStaysOne) {
  members_.members.back().learner = true;
  Lead(60, {2});
  ASSERT_TRUE(Replace(3, 7, 30).ok());
  EXPECT_TRUE(members_.Find(NodeId(30))->learner);
  EXPECT_FALSE(members_.Find(NodeId(30))->joining);
}

TEST_F(Replacement, NeedsTheNameAndAddressOfAnotherMember) {
  Lead(60, {2});
  ExpectWaits(Apply(replica::MemberReplace{{{UrlOf(3)}, "v2", 7}, NodeId(30)}), "is named v3");
  EXPECT_EQ(Replace(4, 7, 40).code(), StatusCode::kNotFound);
  ExpectWaits(Replace(1, 7, 10), "is the leader");
  EXPECT_EQ(members_, Started({1, 2, 3}));
}

}  // namespace
}  // namespace coppice::voter
