#include "common/ui/figures.h"

#include <gtest/gtest.h>

#include <map>

#include "common/api/request_latency.h"
#include "common/base/coding.h"

namespace coppice::ui {
namespace {

Sample FullSample() {
  Sample sample;
  sample.own.id = NodeId(7);
  sample.own.version = "0.3.0+abc";
  sample.own.state.emplace().applied = Index(41);
  sample.own.parent = NodeId(3);
  sample.own.latency[1][27] = 5;
  sample.own.latency[4][2] = 6;
  sample.own.load = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16};
  sample.own.unready = "stopping";
  sample.own.loops = {{10, 20}, {30, 0}};
  for (const FigureField& field : kFigureFields) sample.own.*field.member = 1000 + field.number;
  sample.proxies.emplace_back().id = NodeId(9);
  return sample;
}

TEST(Figures, SurviveTheWire) {
  const Sample sent = FullSample();
  Sample got;
  ASSERT_TRUE(DecodeSample(EncodeSample(sent), got));
  EXPECT_EQ(got.own.id, NodeId(7));
  EXPECT_EQ(got.own.version, "0.3.0+abc");
  EXPECT_EQ(got.own.state->applied, Index(41));
  EXPECT_EQ(got.own.parent, NodeId(3));
  EXPECT_EQ(got.own.latency, sent.own.latency);
  EXPECT_EQ(got.own.load, sent.own.load);
  EXPECT_EQ(got.own.unready, "stopping");
  EXPECT_EQ(got.own.loops, sent.own.loops);
  for (const FigureField& field : kFigureFields) {
    EXPECT_EQ(got.own.*field.member, 1000 + field.number) << field.name;
  }
  ASSERT_EQ(got.proxies.size(), 1U);
  EXPECT_FALSE(got.proxies[0].state.has_value());
}

// Returns the calls that the field of each kind of request carries, if it has any.
std::map<std::uint32_t, std::uint64_t> CallsByField(const api::RequestLatency& latency) {
  Sample sample;
  sample.own.state.emplace();
  static_assert(sizeof(latency.histograms()) == kRequestKinds.size() * sizeof(metrics::Histogram));
  for (std::size_t kind = 0; kind < kRequestKinds.size(); ++kind) {
    sample.own.AddLatency(kind, latency.histograms()[kind]);
  }
  std::map<std::uint32_t, std::uint64_t> calls;
  const auto skip = [](std::uint32_t, std::uint64_t) { return true; };
  const auto add_buckets = [&calls](std::uint32_t number, std::string_view packed) {
    WireReader reader(packed);
    for (std::uint64_t count = 0; number >= 8 && !reader.done() && reader.Varint(count);) {
      if (count > 0) calls[number] += count;
    }
    return true;
  };
  EXPECT_TRUE(ForEachField(EncodeSample(sample), skip, [&](std::uint32_t, std::string_view own) {
    return ForEachField(own, skip, add_buckets);
  }));
  return calls;
}

// Release 0.3 reads fields 8 to 11, and skips field 12.
TEST(Figures, EachKindOfRequestKeepsItsFieldNumber) {
  api::RequestLatency latency;
  const auto record = [&latency](api::Method method, ReadMode mode, int times) {
    api::Served served;
    served.mode = mode;
    served.staleness = method == api::Method::kPut ? -1 : 0;
    for (int i = 0; i < times; ++i) latency.Record(method, kMillisecond, served);
  };
  record(api::Method::kRange, ReadMode::kLinearizable, 1);
  record(api::Method::kRange, ReadMode::kBounded, 2);
  record(api::Method::kRange, ReadMode::kSerializable, 3);
  record(api::Method::kPut, ReadMode::kLinearizable, 4);
  record(api::Method::kRange, ReadMode::kLeased, 3);
  record(api::Method::kTxn, ReadMode::kLeased, 2);
  const std::map<std::uint32_t, std::uint64_t> expected = {
      {8, 1}, {9, 2}, {10, 3}, {11, 4}, {12, 5}};
  EXPECT_EQ(CallsByField(latency), expected);
}

TEST(Figures, ANodeWithoutReadLeasesKeepsItsWritesAndReportsNoLeases) {
  std::string own;
  PutIntField(own, 1, 7);
  PutBytesField(own, 11, std::string(metrics::Histogram::kBuckets, '\x02'));
  PutIntField(own, 24, 40);
  std::string bytes;
  PutBytesField(bytes, 1, own);
  Sample got;
  ASSERT_TRUE(DecodeSample(bytes, got));
  EXPECT_EQ(got.own.latency[api::RequestLatency::kWrites][0], 2U);
  EXPECT_EQ(got.own.latency[api::RequestLatency::kLeasedReads], Figures::Buckets{});
  EXPECT_EQ(got.own.subscriptions, 40U);
  EXPECT_EQ(got.own.read_lease_prefixes, 0U);
}

TEST(Figures, TheLoadOfRelease14KeepsItsFieldNumbers) {
  std::string load;
  for (std::uint32_t number = 1; number <= 10; ++number) PutIntField(load, number, number);
  std::string own;
  PutBytesField(own, 14, load);
  std::string bytes;
  PutBytesField(bytes, 1, own);
  Sample got;
  ASSERT_TRUE(DecodeSample(bytes, got));
  const NodeLoad expected{.mean = 1,
                          .busiest = 2,
                          .core = 3,
                          .apply = 4,
                          .sync = 5,
                          .entries = 6,
                          .sync_us = 7,
                          .syncs = 8,
                          .reads = 9,
                          .queued_reads = 10};
  EXPECT_EQ(got.own.load, expected);
}

TEST(Figures, UnknownFieldsAreSkipped) {
  std::string own("\x08\x07", 2);
  PutIntField(own, 90, 1);
  PutBytesField(own, 91, "later");
  std::string bytes;
  PutBytesField(bytes, 1, own);
  PutBytesField(bytes, 9, "later");
  Sample got;
  ASSERT_TRUE(DecodeSample(bytes, got));
  EXPECT_EQ(got.own.id, NodeId(7));
}

TEST(Figures, TooManyLoopsOrProxiesAreRefused) {
  Sample sample = FullSample();
  Sample got;
  sample.own.loops.resize(kLoopsMax + 1);
  EXPECT_FALSE(DecodeSample(EncodeSample(sample), got));
  sample = FullSample();
  sample.proxies.resize(kProxiesMax + 1, sample.proxies[0]);
  EXPECT_FALSE(DecodeSample(EncodeSample(sample), got));
}

TEST(Figures, TruncatedBytesAreRefused) {
  Sample sample = FullSample();
  sample.proxies.clear();
  const std::string bytes = EncodeSample(sample);
  for (std::size_t size = 1; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeSample(bytes.substr(0, size), sample)) << size;
  }
}

}  // namespace
}  // namespace coppice::ui
