#include <gtest/gtest.h>

#include <memory>
#include <string_view>

#include "common/api/errors.h"
#include "common/mvcc/testing/harness.h"
#include "common/node/reads/reads.h"
#include "common/node/services/state_sender.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {
namespace {

// A node whose copy of etcd must not be read.
class UnreadableCopyTest : public testing::Test {
 protected:
  UnreadableCopyTest() { reads_.SetFacts(std::make_shared<const Facts>()); }

  void Enter(mvcc::AttachMode mode) {
    ASSERT_EQ(store_.Apply(mvcc::AttachOp{.state = {mode}}).error, mvcc::Error::kNone);
    store_.store().PublishFresh(clock_.now);
  }
  // Asks for a view of the store, as the hash service does.
  void Ask(api::Method method, Client& client) {
    api::Request request;
    request.method = method;
    request.consistency.mode = ReadMode::kSerializable;
    Question question = [](const mvcc::ReadView& /*view*/, std::unique_ptr<api::Replier> replier,
                           const api::Served& served) {
      const std::string_view rows = "rows";
      replier->Ok({&rows, 1}, served);
    };
    reads_.Add(request, 0, std::move(question), std::make_unique<TestReplier>(client));
    loop_.DriveWake();
    loop_.DriveTurn([this] { reads_.OnTurn(loop_.now()); });
    store_.store().Quiesce(0, true);
  }

  std::size_t SnapshotRows() {
    NoForwarder forwarder;
    StateAccess state(loop_, {.limits = {}, .host = &host_, .tuning = {}}, store_.store(), core_,
                      forwarder);
    StateSender sender(loop_, &host_, state, Tuning().state_part_bytes);
    MethodTable methods;
    sender.Register(methods);
    const std::string question = EncodeStateQuestion({});
    api::Request request;
    request.method = api::Method::kState;
    request.bytes = question;
    methods.Handle(state, request, std::make_unique<TestReplier>(peer_));
    while (host_.Work()) {
    }
    if (peer_.source != nullptr) peer_.source->Take(peer_.body);
    StatePart part;
    EXPECT_TRUE(DecodeStatePart(peer_.body, part));
    return part.rows.size();
  }

  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  HeldWork host_;
  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  NoCore core_;
  Client peer_;
  Client user_;
  Reads reads_{loop_, {.host = &host_, .tuning = {}, .wake = [] {}}, store_.store(), core_};
};

TEST_F(UnreadableCopyTest, ALoadingNodeSendsSnapshotsWhileReadsWait) {
  Enter(mvcc::AttachMode::kLoading);
  Ask(api::Method::kHashKv, user_);
  EXPECT_GT(SnapshotRows(), 0U);
  EXPECT_EQ(user_.answers, 0);
}

// Otherwise a node that is behind the log never learns of the divergence, and goes on serving.
TEST_F(UnreadableCopyTest, ADivergedNodeSendsSnapshotsWhileReadsFail) {
  Enter(mvcc::AttachMode::kLoading);
  Enter(mvcc::AttachMode::kDiverged);
  Ask(api::Method::kHashKv, user_);
  EXPECT_GT(SnapshotRows(), 0U);
  EXPECT_EQ(user_.status, api::ToStatus(mvcc::Error::kDiverged));
}

}  // namespace
}  // namespace coppice::node
