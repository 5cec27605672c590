#include "client/cache_floors.h"

#include <gtest/gtest.h>

namespace coppice::client {
namespace {

namespace pb = etcdserverpb;

template <typename Reply>
Reply ReplyAt20() {
  Reply reply;
  reply.mutable_header()->set_revision(20);
  return reply;
}

template <typename Request, typename Reply>
Revision FloorUnderP(const Request& request, const Reply& reply) {
  return FloorWithin({"p/", "p0"}, FloorsOf(request, reply)).revision;
}

TEST(KeySpan, APrefixCoversItsKeysAndNoOthers) {
  const PrefixRange range("a\xff");
  EXPECT_EQ(range.range_end(), "b");
  EXPECT_TRUE(SpanOf(range).Covers({"a\xff\xff", "b"}));
  EXPECT_FALSE(SpanOf(range).Covers({"a\xff", kZeroKey}));
  EXPECT_FALSE(SpanOf(range).Covers({"b", ""}));
  EXPECT_EQ(PrefixRange("\xff").range_end(), kZeroKey);
  const PrefixRange all("");
  EXPECT_TRUE(SpanOf(all).Covers({"a", kZeroKey}));
  EXPECT_FALSE(SpanOf(all).Covers({"", ""}));
}

TEST(CacheFloors, OnlyWritesThatOverlapThePrefixCount) {
  pb::DeleteRangeRequest request;
  const auto reply = ReplyAt20<pb::DeleteRangeResponse>();
  request.set_key("a");
  request.set_range_end("p/");
  EXPECT_EQ(FloorUnderP(request, reply), 0);
  request.set_range_end(std::string(kZeroKey));
  EXPECT_EQ(FloorUnderP(request, reply), 20);
  EXPECT_EQ(FloorUnderP(AnyKeys(), ReplyAt20<pb::LeaseRevokeResponse>()), 20);
}

TEST(CacheFloors, AKeyThatExistsNeedsOnlyItsOwnRevision) {
  pb::RangeRequest request;
  request.set_key("p/a");
  auto reply = ReplyAt20<pb::RangeResponse>();
  EXPECT_EQ(FloorUnderP(request, reply), 20);
  reply.add_kvs()->set_mod_revision(7);
  EXPECT_EQ(FloorUnderP(request, reply), 7);
  request.set_range_end("p/b");
  EXPECT_EQ(FloorUnderP(request, reply), 20);
  request.set_revision(9);
  EXPECT_EQ(FloorUnderP(request, reply), 9);
}

TEST(CacheFloors, ATransactionCountsByItsComparisonsAndTheBranchesThatRan) {
  pb::TxnRequest request;
  request.add_success()->mutable_request_put()->set_key("other");
  request.add_failure()->mutable_request_txn()->add_failure()->mutable_request_put()->set_key(
      "p/a");
  auto reply = ReplyAt20<pb::TxnResponse>();
  reply.add_responses()->mutable_response_txn()->add_responses();
  EXPECT_EQ(FloorUnderP(request, reply), 20);
  reply.set_succeeded(true);
  EXPECT_EQ(FloorUnderP(request, reply), 0);
  request.add_compare()->set_key("p/b");
  EXPECT_EQ(FloorUnderP(request, reply), 20);
}

TEST(CacheFloors, AWatchCountsByItsStartItsEventsAndItsCompaction) {
  pb::WatchCreateRequest request;
  request.set_key("a");
  request.set_range_end("z");
  auto reply = ReplyAt20<pb::WatchResponse>();
  EXPECT_EQ(FloorUnderP(request, reply), 0);
  for (const auto& [key, revision] : {std::pair("p/a", 11), std::pair("q", 12)}) {
    mvccpb::KeyValue& kv = *reply.add_events()->mutable_kv();
    kv.set_key(key);
    kv.set_mod_revision(revision);
  }
  EXPECT_EQ(FloorUnderP(request, reply), 11);
  reply.clear_events();
  reply.set_created(true);
  for (const auto& [start, floor] : {std::pair(0, 20), std::pair(5, 4), std::pair(99, 20)}) {
    request.set_start_revision(start);
    EXPECT_EQ(FloorUnderP(request, reply), floor);
  }
  reply.set_compact_revision(15);
  EXPECT_EQ(FloorUnderP(request, reply), 15);
}

}  // namespace
}  // namespace coppice::client
