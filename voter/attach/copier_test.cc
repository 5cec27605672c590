#include "voter/attach/copier.h"

#include <gtest/gtest.h>

#include <memory>
#include <utility>

#include "common/api/errors.h"
#include "common/mvcc/testing/harness.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

// The copier has begun at revision 1 of an idle etcd.
class CopierTest : public testing::Test {
 protected:
  CopierTest() {
    context_.replica.state.mode = mvcc::AttachMode::kFollowing;
    context_.replica.revision = 1;
    connection_.continuous = true;
    etcdserverpb::WatchResponse created;
    created.mutable_header()->set_revision(1);
    created.set_created(true);
    calls_.Take({.id = watch_, .last = false, .message = created.SerializeAsString()});
    copier_.Step(log_, /*may_copy=*/true);
  }
  void FindAtEtcd(const Mark& mark) {
    barrier_.Ask([](const Mark& /*mark*/) {});
    barrier_.Step();
    while (!context_.out.calls.empty()) {
      const Call call = context_.out.calls.back();
      context_.out.calls.pop_back();
      etcdserverpb::RangeRequest request;
      ASSERT_TRUE(request.ParseFromString(call.request));
      etcdserverpb::RangeResponse response;
      response.mutable_header()->set_revision(mark.revision);
      const bool compacted = request.revision() != 0 && request.revision() < mark.compaction;
      calls_.Take({.id = call.id,
                   .status = compacted ? api::ToStatus(api::EtcdError::kCompacted) : OkStatus(),
                   .message = response.SerializeAsString()});
    }
  }

  Options options_;
  const Limits limits_{.spool_bytes = 100};
  Context context_;
  Calls calls_{context_, options_};
  Barrier barrier_{context_, calls_};
  Proposer log_{context_};
  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  Connection connection_{context_, options_, 0};
  Copier copier_{{context_, connection_, calls_, barrier_, store_.store(), limits_}};
  const CallId watch_ = std::exchange(context_.out.calls, {}).at(0).id;
};

TEST_F(CopierTest, APausedCopyStillTakesCompactionsThatItHasReached) {
  FindAtEtcd({.revision = 20, .compaction = 8});
  copier_.Step(log_, /*may_copy=*/false);
  EXPECT_TRUE(log_.idle());
  context_.replica.revision = 10;
  copier_.Step(log_, /*may_copy=*/false);
  mvcc::MirrorOp op;
  op.compaction = 8;
  EXPECT_EQ(context_.out.proposal, mvcc::EncodeCommand(op, {mvcc::Actor::Kind::kCluster}));
}

TEST_F(CopierTest, ItHasNotCaughtUpOnceItsSpoolHasOverflowed) {
  EXPECT_TRUE(copier_.caught_up());
  etcdserverpb::WatchResponse events;
  mvccpb::KeyValue& kv = *events.add_events()->mutable_kv();
  kv.set_key("k");
  kv.set_value(std::string(limits_.spool_bytes, 'v'));
  kv.set_create_revision(2);
  kv.set_mod_revision(2);
  kv.set_version(1);
  calls_.Take({.id = watch_, .last = false, .message = events.SerializeAsString()});
  EXPECT_EQ(calls_.failure(), "");
  EXPECT_FALSE(copier_.caught_up());
}

}  // namespace
}  // namespace coppice::attach
