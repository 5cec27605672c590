#include "client/cache_reads.h"

#include <gtest/gtest.h>

#include "client/cache_contents.h"

namespace coppice::client {
namespace {

using etcdserverpb::RangeRequest;

RangeRequest RangeOfAToZ() {
  RangeRequest request;
  request.set_key("a");
  request.set_range_end("z");
  return request;
}

TEST(CacheReads, OnlyTheCallsOwnChoiceOfAWeakConsistencyCounts) {
  RangeRequest request = RangeOfAToZ();
  EXPECT_EQ(CacheBoundOf(request, {}), std::nullopt);
  EXPECT_EQ(CacheBoundOf(request, {.max_staleness = 5}), std::nullopt);
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kBounded}), std::nullopt);
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kBounded, .max_staleness = 5}), 5);
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kSerializable}), kNever);
  const Metadata minimum = {{"coppice-min-revision", "3"}};
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kBounded, .metadata = minimum}), kNever);
  request.set_serializable(true);
  EXPECT_EQ(CacheBoundOf(request, {}), kNever);
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kLinearizable}), std::nullopt);
  EXPECT_EQ(CacheBoundOf(request, {.mode = ReadMode::kLeased}), std::nullopt);
}

TEST(CacheReads, ACallThatAddressesAServerGoesThere) {
  RangeRequest request = RangeOfAToZ();
  request.set_serializable(true);
  EXPECT_EQ(CacheBoundOf(request, {.metadata = {{"traceparent", "x"}}}), kNever);
  for (const char* name : {"token", "authorization", "coppice_consistency", "hasleader"}) {
    EXPECT_EQ(CacheBoundOf(request, {.metadata = {{name, "x"}}}), std::nullopt) << name;
  }
  EXPECT_EQ(CacheBoundOf(request, {.endpoint = 0}), std::nullopt);
  request.set_revision(3);
  EXPECT_EQ(CacheBoundOf(request, {}), std::nullopt);
}

TEST(CacheReads, LockReadsGoToAServer) {
  const auto cached = [](const RangeRequest& request) {
    return CacheBoundOf(request, {.mode = ReadMode::kSerializable}).has_value();
  };
  RangeRequest request = RangeOfAToZ();
  request.set_sort_order(RangeRequest::ASCEND);
  request.set_sort_target(RangeRequest::MOD);
  request.set_limit(1);
  EXPECT_TRUE(cached(request));
  request.set_sort_target(RangeRequest::CREATE);
  EXPECT_FALSE(cached(request));
  request.set_sort_target(RangeRequest::MOD);
  request.set_max_mod_revision(7);
  EXPECT_FALSE(cached(request));
  request.Clear();
  request.set_key("jobs/694d7a5c3b2e1f01");
  EXPECT_FALSE(cached(request));
}

TEST(CacheContents, FiltersSortsAndCutsButCountsAllKeys) {
  CacheContents contents;
  for (const auto& [key, revision] : {std::pair("a", 4), {"b", 2}, {"c", 5}, {"d", 3}, {"z", 9}}) {
    mvccpb::KeyValue kv;
    kv.set_key(key);
    kv.set_value("value");
    kv.set_mod_revision(revision);
    contents.Put(kv);
  }
  RangeRequest request = RangeOfAToZ();
  request.set_max_mod_revision(4);
  request.set_sort_target(RangeRequest::MOD);
  request.set_sort_order(RangeRequest::DESCEND);
  request.set_limit(2);
  request.set_keys_only(true);
  etcdserverpb::RangeResponse reply;
  contents.Read(request, reply);
  ASSERT_EQ(reply.kvs_size(), 2);
  EXPECT_EQ(reply.kvs(0).key() + reply.kvs(1).key() + reply.kvs(0).value(), "ad");
  EXPECT_EQ(reply.count(), 4);
  EXPECT_TRUE(reply.more());
}

}  // namespace
}  // namespace coppice::client
