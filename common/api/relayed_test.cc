#include "common/api/relayed.h"

#include <gtest/gtest.h>

#include <string>

#include "common/api/own_request.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

class RelayedTest : public testing::Test, private OwnAnswers {
 protected:
  // Returns the replier that the leader answers through.
  std::unique_ptr<Replier> Relay(Method method, std::string bytes = "") {
    Request request;
    request.method = method;
    MakeOwnRequest(node_, request, std::move(bytes), *this);
    return MarkResponse(node_.requests_.back(), driven_.loop(), marks_,
                        std::move(node_.repliers_.back()));
  }
  void Succeed(Method method, Revision revision, std::string bytes = "") {
    std::string response;
    EncodeHeaderOnly({7, NodeId(1), revision, Term(2)}, response);
    const std::string_view piece = response;
    Relay(method, std::move(bytes))->Ok({&piece, 1}, {});
  }
  static std::string CompactAt(Revision revision) {
    etcdserverpb::CompactionRequest request;
    request.set_revision(revision);
    return request.SerializeAsString();
  }
  void OnAnswer(const Status& /*status*/, std::string_view /*response*/) override {
    marked_at_answer_ = marks_.revision.get();
  }

  DrivenLoop driven_;
  FakeNode node_;
  HighWaterMarks marks_;
  Revision marked_at_answer_ = 0;
};

TEST(ReadResponseHeader, DoesNotDependOnThePreviousResponse) {
  for (const Revision revision : {5, 5, 6, 0, 0, 300}) {
    std::string response;
    EncodeHeaderOnly({7, NodeId(1), revision, Term(2)}, response);
    ResponseHeader header;
    EXPECT_EQ(ReadResponseHeader(Method::kRange, response + "rest", header), response.size());
    EXPECT_EQ(header.revision, revision);
    EXPECT_EQ(ReadResponseHeader(Method::kSnapshot, response, header), 0U);
    if (revision != 0) continue;
    response.pop_back();
    EXPECT_EQ(ReadResponseHeader(Method::kRange, response, header), 0U);
  }
}

TEST_F(RelayedTest, TheRevisionIsMarkedBeforeTheClientHearsOfItAndNeverFalls) {
  Succeed(Method::kPut, 12);
  EXPECT_EQ(marked_at_answer_, 12);
  Succeed(Method::kLeaseKeepAlive, 11);
  Succeed(Method::kReadLeaseList, 99);  // its first field is no header
  EXPECT_EQ(marks_.revision.get(), 12);
}

TEST_F(RelayedTest, OnlyASuccessfulCompactionIsMarked) {
  Succeed(Method::kCompact, 12, CompactAt(5));
  Relay(Method::kCompact, CompactAt(99))->Fail(MakeStatus(StatusCode::kOutOfRange, "future"));
  EXPECT_EQ(marks_.compaction.get(), 5);
}

TEST_F(RelayedTest, ChangesToTheRulesAreMarkedWithTheirTime) {
  Succeed(Method::kAuthenticate, 1);
  EXPECT_EQ(marks_.rules_changed_at.get(), 0);
  Succeed(Method::kRoleRevokePermission, 1);
  EXPECT_EQ(marks_.rules_changed_at.get(), driven_.loop().now());
  EXPECT_EQ(marks_.auth_enabled_at.get(), 0);
  Succeed(Method::kAuthEnable, 1);
  EXPECT_EQ(marks_.auth_enabled_at.get(), driven_.loop().now());
}

}  // namespace
}  // namespace coppice::api
