#include "common/node/tracing/round_tracer.h"

#include <gtest/gtest.h>

#include "common/trace/testing/test_tracer.h"

namespace coppice::node {
namespace {

// Drives a real read gate, because the tracer depends on how the gate forms rounds.
class RoundTracerTest : public testing::Test {
 protected:
  using Gate = replica::ReadGate;
  using Contexts = std::vector<trace::Context>;
  static constexpr trace::Context kRead{1, 2, 3};
  static constexpr std::uint64_t kChild = 7;

  RoundTracerTest() {
    Step(Gate::UpstreamUp{});
    Step(Gate::UpstreamAnswer{sent_.id, Index()});
  }

  // Returns the contexts of all rounds that the step sends.
  Contexts Step(const Gate::Input& input, Micros later = 10) {
    test_.SetTime(now_ += later);
    Gate::Output out;
    gate_.Step(now_, input, out);
    rounds_.Observe({&input, 1}, out, /*leads=*/true);
    std::string carried;
    for (const Gate::SendRound& round : out.send) carried += round.traces;
    if (!out.send.empty()) sent_ = out.send.back();
    return trace::DecodeContexts(carried);
  }
  Contexts ChildAsks(std::uint64_t id) {
    rounds_.AddChild(kChild, id, trace::EncodeContexts({&kRead, 1}));
    return Step(Gate::ChildRound{kChild, id});
  }

  trace::TestTracer test_;
  RoundTracer rounds_{test_.tracer()};
  Gate gate_{{.gap_max = 0, .refresh_interval = 0}};
  Time now_ = kSecond;
  Gate::SendRound sent_;
};

TEST_F(RoundTracerTest, OnlyTheRoundOfATracedReadCarriesItsContext) {
  rounds_.AddLocal(0, 0, {kRead});
  EXPECT_EQ(Step(Gate::LocalWaiting{1, 0}), Contexts());
  EXPECT_EQ(Step(Gate::LocalWaiting{0, 0}), Contexts{kRead});
  Step(Gate::UpstreamAnswer{sent_.id, Index()});
  EXPECT_EQ(Step(Gate::LocalWaiting{0, 0}), Contexts());
  EXPECT_TRUE(test_.TakeAll().empty());
}

TEST_F(RoundTracerTest, ARetryTakesTheContextsOfQueuedReads) {
  Step(Gate::LocalWaiting{1, 0});
  Step(Gate::LocalWaiting{2, 0});
  const std::uint64_t in_flight = sent_.id;
  rounds_.AddLocal(0, 0, {kRead});
  EXPECT_EQ(Step(Gate::LocalWaiting{0, 0}), Contexts());
  EXPECT_EQ(Step(Gate::Timer{}, kSecond), Contexts{kRead});
  EXPECT_EQ(Step(Gate::Timer{}, kSecond), Contexts());
  EXPECT_TRUE(sent_.repeated);
  EXPECT_EQ(Step(Gate::UpstreamAnswer{in_flight, Index()}), Contexts());
}

TEST_F(RoundTracerTest, ContextsFollowTheirReadsToTheNextUpstream) {
  rounds_.AddLocal(0, 0, {kRead});
  Step(Gate::LocalWaiting{0, 0});
  Step(Gate::UpstreamRefused{sent_.id});
  EXPECT_EQ(Step(Gate::Timer{}, kSecond), Contexts{kRead});
  Step(Gate::UpstreamDown{});
  EXPECT_EQ(Step(Gate::UpstreamUp{}), Contexts{kRead});
  Step(Gate::UpstreamAnswer{sent_.id, Index(5)});  // the read now waits for apply
  Step(Gate::UpstreamDown{});
  EXPECT_EQ(Step(Gate::UpstreamUp{}), Contexts());
}

TEST_F(RoundTracerTest, AChildsRoundIsASpanAndTheParentOfTheNextHop) {
  const Time arrived = now_;
  const Contexts carried = ChildAsks(1);
  Step(Gate::UpstreamAnswer{sent_.id, Index(5)}, 300);
  const std::vector<trace::Span> spans = test_.TakeAll();
  ASSERT_EQ(spans.size(), 1U);
  EXPECT_EQ(carried, Contexts{spans[0].context});
  EXPECT_EQ(spans[0].context.trace_low, kRead.trace_low);
  EXPECT_EQ(spans[0].parent, kRead.span);
  EXPECT_EQ(spans[0].began, arrived);
  EXPECT_EQ(spans[0].ended, now_);
  EXPECT_EQ(spans[0].index, Index(5));
  EXPECT_EQ(spans[0].leader, true);
}

TEST_F(RoundTracerTest, ARefusedOrAbandonedRoundEndsWithItsReason) {
  ChildAsks(1);
  Step(Gate::ChildGone{kChild});
  ChildAsks(2);
  Step(Gate::UpstreamDown{});
  const std::vector<trace::Span> spans = test_.TakeAll();
  ASSERT_EQ(spans.size(), 2U);
  EXPECT_EQ(spans[0].code, StatusCode::kCancelled);
  EXPECT_EQ(spans[1].code, StatusCode::kUnavailable);
}

TEST_F(RoundTracerTest, ContextsAndWaitsAreBounded) {
  rounds_.AddLocal(0, 0, Contexts(trace::kRoundContextsMax + 3, kRead));
  EXPECT_EQ(Step(Gate::LocalWaiting{0, 0}).size(), trace::kRoundContextsMax);
  EXPECT_EQ(test_.tracer().dropped(), 3U);
  for (std::uint64_t id = 0; id < RoundTracer::kWaitsMax; ++id) {
    rounds_.AddChild(kChild, id, trace::EncodeContexts({&kRead, 1}));
  }
  EXPECT_EQ(test_.tracer().dropped(), 4U);
}

}  // namespace
}  // namespace coppice::node
