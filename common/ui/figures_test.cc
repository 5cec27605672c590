#include "common/ui/figures.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "common/api/request_latency.h"
#include "common/base/coding.h"
#include "common/replica/replica_wire.h"

namespace coppice::ui {
namespace {

// Returns "NUMBER NAME" for each field on the wire, separated by commas.
std::string FieldsOf(const google::protobuf::Descriptor& type) {
  std::string fields;
  for (int number = 1; number < 100; ++number) {
    const auto* const field = type.FindFieldByNumber(number);
    if (field != nullptr) fields += std::to_string(number) + " " + std::string(field->name()) + ",";
  }
  return fields;
}

TEST(Figures, KeepTheirFieldNumbers) {
  EXPECT_THAT(
      FieldsOf(*Figures::descriptor()),
      testing::StartsWith(
          "1 id,2 version,3 state,4 parent,5 loop_times,6 usage,7 events,8 linearizable,9 bounded,"
          "10 serializable,11 write,12 leased,14 load,15 unready,16 started_us,17 clock_us,"
          "18 own_alarms,19 errors,20 forwarded_reads,21 merged_reads,22 queued_reads,23 watchers,"
          "24 subscriptions,25 read_lease_list_version,26 read_lease_prefixes,"
          "27 read_lease_duration_us,28 read_leases_held,29 read_lease_local_reads,"
          "30 read_lease_fallback_reads,31 attach_mode,32 attach_connected,33 attach_lag_us,"
          "34 attach_lag_revisions,35 resident_bytes,36 memory_limit_bytes,37 quota_used_bytes,"
          "38 quota_bytes,39 nonvoters,40 nonvoter,41 memory_needed_bytes,42 kept_stores,"
          "43 kept_paths,44 unapplied_entries,45 handshakes_waiting,46 logins_waiting,"
          "47 stamps_ahead_us,50 archive_age_us,51 archive_state,61 attach_etcd_alarms,"
          "62 attach_etcd_size_bytes,63 attach_etcd_quota_bytes,64 invalid_certificates,"
          "65 due_certificates,"));
  EXPECT_THAT(FieldsOf(*NodeLoad::descriptor()),
              testing::StartsWith("1 mean,2 busiest,3 core,4 apply,5 sync,6 entries,7 sync_us,"
                                  "8 syncs,9 reads,10 queued_reads,11 loops,12 engine,13 send,"
                                  "14 cpu,15 cpu_wait,16 serving,"));
  EXPECT_EQ(FieldsOf(*Event::descriptor()), "1 kind,2 at_us,3 number,4 id,5 name,6 role,");
}

TEST(Figures, TheStateIsAPartOfANodeState) {
  State state;
  ASSERT_TRUE(state.ParseFromString(replica::EncodeNodeState({})));
  EXPECT_EQ(StalenessOf(state), -1);
  ASSERT_TRUE(state.ParseFromString(replica::EncodeNodeState({.id = NodeId(1),
                                                              .role = NodeRole::kProxy,
                                                              .ready = true,
                                                              .draining = true,
                                                              .leader = NodeId(2),
                                                              .term = Term(3),
                                                              .applied = Index(4),
                                                              .revision = 5,
                                                              .staleness = 6,
                                                              .alarms = 8,
                                                              .busy = 9,
                                                              .slow = true})));
  EXPECT_EQ(state.role(), PROXY);
  EXPECT_TRUE(state.ready() && state.draining() && state.slow());
  EXPECT_THAT((std::vector<std::uint64_t>{state.id(), state.leader(), state.term(), state.applied(),
                                          state.alarms(), state.busy()}),
              testing::ElementsAre(1, 2, 3, 4, 8, 9));
  EXPECT_EQ(state.revision(), 5);
  EXPECT_EQ(StalenessOf(state), 6);
}

// The previous release refuses a histogram that lacks a bucket.
TEST(Figures, EachKindOfRequestHasItsFieldWithAllBuckets) {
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
  record(api::Method::kTxn, ReadMode::kLeased, 5);
  Figures figures;
  for (int loop = 0; loop < 2; ++loop) AddLatency(latency.histograms(), figures);
  const std::string bytes = figures.SerializeAsString();
  for (std::uint32_t kind = 0; kind < 5; ++kind) {
    std::string packed(metrics::Histogram::kBuckets, '\0');
    packed[10] = static_cast<char>(2 * (kind + 1));
    EXPECT_EQ(BytesFieldOf(bytes, 8 + kind), packed) << kind;
  }
}

TEST(Figures, AreRefusedIfTruncatedOrOverALimit) {
  Sample sample;
  Sample got;
  sample.mutable_own()->set_unready("not UTF-8: \xff");
  for (std::size_t i = 0; i < kEventsMax; ++i) AddEvent({}, *sample.mutable_own());
  const std::string bytes = sample.SerializeAsString();
  ASSERT_TRUE(DecodeSample(bytes, got));
  EXPECT_EQ(got.SerializeAsString(), bytes);
  for (std::size_t size = 1; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeSample(bytes.substr(0, size), got)) << size;
  }
  AddEvent({}, *sample.mutable_own());
  EXPECT_FALSE(DecodeSample(sample.SerializeAsString(), got));
  sample.Clear();
  sample.mutable_own()->set_version(std::string(1 << 20, 'v'));
  EXPECT_FALSE(DecodeSample(sample.SerializeAsString(), got));
  sample.Clear();
  for (int i = 0; i <= kProxiesMax; ++i) sample.add_proxies();
  EXPECT_FALSE(DecodeSample(sample.SerializeAsString(), got));
}

}  // namespace
}  // namespace coppice::ui
