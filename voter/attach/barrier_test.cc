#include "voter/attach/barrier.h"

#include <gtest/gtest.h>

#include <vector>

#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

class SlowBarrierTest : public ::testing::Test {
 protected:
  void SetUp() override {
    for (int i = 0; i < 2; ++i) {
      barrier_.Ask([this](const Mark& mark) { marks_.push_back(mark.revision); });
      barrier_.Step();
      context_.now += Barrier::kOverlapAfter;
    }
    ASSERT_EQ(context_.out.calls.size(), 2U);
  }
  // Revision 0 stands for "compacted".
  void Respond(std::size_t call, Revision revision) {
    etcdserverpb::RangeResponse response;
    response.mutable_header()->set_revision(revision);
    calls_.Take({.id = context_.out.calls.at(call).id,
                 .status = revision == 0 ? api::ToStatus(api::EtcdError::kCompacted) : OkStatus(),
                 .message = response.SerializeAsString()});
  }

  Context context_;
  Options options_;
  Calls calls_{context_, options_};
  Barrier barrier_{context_, calls_};
  std::vector<Revision> marks_;
};

TEST_F(SlowBarrierTest, AnEarlierReadDoesNotServeALaterRequest) {
  Respond(0, 6);
  EXPECT_EQ(marks_.size(), 1U);
  Respond(1, 5);  // etcd served this one first
  EXPECT_EQ(marks_, (std::vector<Revision>{6, 6}));
}

TEST_F(SlowBarrierTest, ALaterReadServesBoth) {
  Respond(1, 6);
  Respond(0, 5);
  EXPECT_EQ(marks_, (std::vector<Revision>{6, 6}));
  EXPECT_EQ(calls_.failure(), "");
}

TEST_F(SlowBarrierTest, OneSearchServesBoth) {
  Respond(0, 0);
  Respond(1, 0);
  Respond(2, 2);
  EXPECT_EQ(context_.out.calls.size(), 3U);
  EXPECT_EQ(marks_.size(), 2U);
  EXPECT_EQ(barrier_.newest().compaction, 2);
}

}  // namespace
}  // namespace coppice::attach
