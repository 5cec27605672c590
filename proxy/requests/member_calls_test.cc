#include "proxy/requests/member_calls.h"

#include <gmock/gmock.h>

#include "common/api/hash_request.h"
#include "etcd/rpc.pb.h"
#include "proxy/testing/proxy_node_fixture.h"

namespace coppice::proxy {
namespace {

// Voters 1 (the leader) to 3, a Raft learner, and a member that has not started.
class MemberCallsTest : public testing::Test, protected Voters {
 protected:
  struct Sent {
    std::uint64_t voter;
    api::Method method;
    std::string bytes;
    ReadMode mode;
    std::unique_ptr<api::Replier> replier;
  };

  void Send(NodeId voter, const api::Request& request,
            std::unique_ptr<api::Replier> replier) override {
    sent.push_back({voter == NodeId() ? 1 : voter.value(), request.method,
                    std::string(request.bytes), request.consistency.mode, std::move(replier)});
  }
  std::vector<const replica::Registration*> Unreachable() const override { return {}; }
  Time Now() const override { return kSecond; }

  static std::string MemberList() {
    etcdserverpb::MemberListResponse list;
    for (std::uint64_t id = 1; id <= 5; ++id) {
      etcdserverpb::Member& member = *list.add_members();
      member.set_id(id);
      member.set_islearner(id == 4);
      if (id != 5) member.set_name(std::string("v") + std::to_string(id));
    }
    return list.SerializeAsString();
  }

  // The store is compacted at its newest revision.
  std::string Respond(const Sent& request) {
    if (request.method == api::Method::kMemberList) {
      if (request.mode == ReadMode::kLinearizable) caught_up.insert(request.voter);
      return MemberList();
    }
    if (request.method == api::Method::kDefragment) {
      if (caught_up.contains(request.voter)) defragmented.push_back(request.voter);
      return {};
    }
    const bool remembered = request.bytes == api::EncodeHashKvRequest(9, /*rehash=*/false);
    etcdserverpb::HashKVResponse response;
    response.set_hash_revision(9);
    response.set_compact_revision(remembered || request.voter == compacted_less ? 5 : 9);
    response.set_hash(request.voter == different ? 666 : 777);
    return response.SerializeAsString();
  }

  Outcome Call(api::Method method) {
    Outcome outcome;
    api::Request request;
    request.method = method;
    ServeMemberCall(*this, request, std::make_unique<NotingReplier>(outcome));
    for (; !sent.empty(); sent.pop_front()) {
      EXPECT_EQ(outcome.answers, 0);
      const Sent& next = sent.front();
      if (next.voter == down) {
        next.replier->Fail(MakeStatus(StatusCode::kUnavailable, "down"));
        continue;
      }
      const std::string response = Respond(next);
      const std::string_view piece = response;
      next.replier->Ok({&piece, 1}, {.by = NodeId(next.voter)});
    }
    EXPECT_EQ(outcome.answers, 1);
    return outcome;
  }

  std::deque<Sent> sent;
  std::set<std::uint64_t> caught_up;
  std::vector<std::uint64_t> defragmented;
  std::uint64_t down = 0;
  std::uint64_t different = 0;
  std::uint64_t compacted_less = 0;
};

TEST_F(MemberCallsTest, EveryVoterCatchesUpAndIsDefragmented) {
  EXPECT_EQ(Call(api::Method::kDefragment).status, OkStatus());
  EXPECT_THAT(defragmented, testing::ElementsAre(1, 2, 3));
}

TEST_F(MemberCallsTest, DefragmentNamesTheVoterThatFailed) {
  down = 2;
  EXPECT_THAT(Call(api::Method::kDefragment).status.ToString(),
              testing::HasSubstr("defragmented 2 of 3 voters; v2 (2): down"));
  EXPECT_THAT(defragmented, testing::ElementsAre(1, 3));
}

TEST_F(MemberCallsTest, AFollowerWithAnotherHashIsNamed) {
  different = 3;
  for (const auto method : {api::Method::kHash, api::Method::kHashKv}) {
    const Status status = Call(method).status;
    EXPECT_EQ(status.code(), StatusCode::kDataLoss);
    EXPECT_THAT(status.ToString(), testing::HasSubstr("member 1 has 777, v3 (3) has 666"));
  }
}

TEST_F(MemberCallsTest, AHashNamesTheVotersThatCannotBeCompared) {
  EXPECT_EQ(Call(api::Method::kHashKv).status, OkStatus());
  down = 2;
  different = compacted_less = 3;
  for (const auto method : {api::Method::kHash, api::Method::kHashKv}) {
    const Status status = Call(method).status;
    EXPECT_EQ(status.code(), StatusCode::kFailedPrecondition);
    EXPECT_THAT(status.ToString(),
                testing::HasSubstr("1 of 3 voters; v2 (2): down; v3 (3): its compact revision"));
  }
  compacted_less = 0;
  EXPECT_EQ(Call(api::Method::kHashKv).status.code(), StatusCode::kDataLoss);
}

TEST_F(MemberCallsTest, TheLeadersErrorIsPassedOn) {
  down = 1;
  EXPECT_EQ(Call(api::Method::kHashKv).status, MakeStatus(StatusCode::kUnavailable, "down"));
}

}  // namespace
}  // namespace coppice::proxy
