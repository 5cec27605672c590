// How one proxy loop's costly reads reach several loops of a learner, on a fake clock.
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "common/base/coding.h"
#include "proxy/testing/timed_cluster.h"

namespace coppice::proxy {
namespace {

// Learner 4 has four loops: Node(4) and `others`. Each serves 200 lists a second.
class ExtraLinksTest : public TimedClusterTest {
 protected:
  ExtraLinksTest() {
    AddLearner().state.loops = 4;
    for (std::uint32_t loop = 1; loop < 4; ++loop) {
      TimedNode& other = others.emplace_back(network, 4, NodeRole::kLearner);
      other.state.loop = loop;
      other.state.loops = 4;
    }
    for (auto* all : {&nodes, &others}) {
      for (TimedNode& node : *all) {
        node.cost = 5 * kMillisecond;
        node.measures = true;
        node.state.reads_max = 256;
      }
    }
    request_of = [](int client) {
      std::string bytes;
      PutBytesField(bytes, 1, std::to_string(client));
      return bytes.append(kLargeRange);
    };
    Start();
  }
  ~ExtraLinksTest() override { proxy.reset(); }

  int AtVoters() { return Node(1).asked + Node(2).asked + Node(3).asked; }
  std::size_t Extra() const {
    return others[0].connections() + others[1].connections() + others[2].connections();
  }

  std::deque<TimedNode> others;
};

TEST_F(ExtraLinksTest, ListsUseIdleLoopsBeforeVotersAndTheLinksCloseLater) {
  EXPECT_GT(Read(3, 3 * kSecond).latencies.size(), 1400U);
  EXPECT_EQ(AtVoters(), 0);
  EXPECT_EQ(Extra(), 3U);
  network.RunFor(61 * kSecond);
  EXPECT_EQ(Extra(), 0U);
}

TEST_F(ExtraLinksTest, FollowersHelpOnceAllLoopsAreBusy) {
  Read(24, 3 * kSecond);
  for (const TimedNode& other : others) EXPECT_GT(other.asked, 400);
  EXPECT_GT(AtVoters(), 200);
  EXPECT_EQ(Node(4).host.dials, 1);
}

TEST_F(ExtraLinksTest, NeitherLightLoadNorSmallReadsOpenAny) {
  Node(4).round = 20 * kMillisecond;
  Read(2, kSecond);
  network.RunFor(kSecond);
  request_of = [](int client) { return std::to_string(client); };
  Read(8, kSecond);
  EXPECT_EQ(Extra(), 0U);
}

TEST_F(ExtraLinksTest, ReadsLeaveALoopThatHangs) {
  Read(8, 2 * kSecond);
  ASSERT_GT(others[0].asked, 0);
  others[0].StopFor(60 * kSecond);
  EXPECT_LT(Read(8, 2 * kSecond).Max(), 1300 * kMillisecond);
}

TEST_F(ExtraLinksTest, NoReadFailsWhenTheMainConnectionIsLost) {
  Read(8, 2 * kSecond, ReadMode::kLinearizable, [this] {
    network.RunFor(kSecond);
    ASSERT_EQ(Extra(), 3U);
    Pool& pool = proxy->pool();
    pool.ConnectionOf(*pool.table().Find(NodeId(4)))
        ->Close(MakeStatus(StatusCode::kUnavailable, "cut"));
  });
  EXPECT_EQ(Extra(), 3U) << "the old links are closed";
}

TEST_F(ExtraLinksTest, AnotherProcessAtTheAddressGetsNoReadsAndIsNotDialedForEver) {
  for (TimedNode& other : others) other.host.hello.boot_nonce = 1;
  Read(8, 4 * kSecond);
  for (const TimedNode& other : others) {
    EXPECT_EQ(other.asked, 0);
    EXPECT_EQ(other.host.dials, 2);
  }
  EXPECT_EQ(Node(4).connections(), 1U);
  EXPECT_GT(AtVoters(), 200);
}

}  // namespace
}  // namespace coppice::proxy
