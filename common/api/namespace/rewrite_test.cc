#include "common/api/namespace/rewrite.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "common/api/namespace/stream_stripper.h"
#include "common/api/namespace/stripped_events.h"
#include "common/base/rng.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using namespace std::string_literals;

template <typename Request>
Request Added(std::string_view prefix, const KeyLayout& layout, const std::string& bytes) {
  std::string out;
  EXPECT_EQ(AddNamespace(prefix, layout, bytes, 1U << 20, out), Rewritten::kOk);
  Request request;
  EXPECT_TRUE(request.ParseFromString(out));
  return request;
}

std::string RangeOf(const std::string& key, const std::string& end) {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_range_end(end);
  range.set_limit(7);
  return range.SerializeAsString();
}

std::string AddedRange(std::string_view prefix, const std::string& bytes) {
  return Added<etcdserverpb::RangeRequest>(prefix, kRangeRequestKeys, bytes).SerializeAsString();
}

TEST(AddNamespace, ARangeWithoutAnEndStopsWithTheNamespace) {
  EXPECT_EQ(AddedRange("/a/", RangeOf("k", "")), RangeOf("/a/k", ""));
  EXPECT_EQ(AddedRange("/a/", RangeOf("k", "l")), RangeOf("/a/k", "/a/l"));
  EXPECT_EQ(AddedRange("/a/", RangeOf("\0"s, "\0"s)), RangeOf("/a/\0"s, "/a0"));
  EXPECT_EQ(AddedRange("a\xff\xff", RangeOf("k", "\0"s)), RangeOf("a\xff\xffk", "b"));
  EXPECT_EQ(AddedRange("\xff", RangeOf("k", "\0"s)), RangeOf("\xffk", "\0"s));
  EXPECT_EQ(KeysOfNamespace("a\xff"), mvcc::KeyRange::FromWire("a\xff", "b"));
  EXPECT_EQ(KeysOfNamespace("\xff"), mvcc::KeyRange::FromWire("\xff", "\0"s));
}

TEST(AddNamespace, AnEmptyKeyStaysEmpty) {
  EXPECT_EQ(AddedRange("/a/", RangeOf("", "z")), RangeOf("", "/a/z"));
  EXPECT_EQ(AddedRange("/a/", RangeOf("k", "z") + "\x0a\x00\x12\x00"s), RangeOf("", ""));
}

TEST(AddNamespace, RepeatedFieldsAreAllRewritten) {
  EXPECT_EQ(AddedRange("/a/", RangeOf("k", "l") + RangeOf("m", "\0"s)), RangeOf("/a/m", "/a0"));
}

TEST(AddNamespace, RefusesMalformedAndGrowingRequests) {
  std::string out;
  EXPECT_EQ(AddNamespace("/a/", kRangeRequestKeys, "\x0a\x05k", 100, out), Rewritten::kMalformed);
  std::string keys;
  for (int i = 0; i < 10'000; ++i) keys += "\x0a\x01k";
  out.clear();
  EXPECT_EQ(AddNamespace(std::string(1000, 'p'), kPutRequestKeys, keys, 50'000, out),
            Rewritten::kTooLarge);
  EXPECT_LT(out.size(), 52'000U);
  std::string nested;
  for (int i = 0; i < 200; ++i) {
    std::string outer;
    PutMessageField(outer, i % 2 == 0 ? 4 : 2, nested);
    nested = outer;
  }
  out.clear();
  EXPECT_EQ(AddNamespace("/a/", kTxnRequestKeys, nested, 50'000, out), Rewritten::kMalformed);
}

// Sizes lie around 128, where a length needs another byte.
std::string SomeBytes(Rng& rng) {
  std::string bytes(rng.Chance(0.5) ? 1 + rng.Below(5) : 100 + rng.Below(40), 'x');
  for (char& c : bytes) c = static_cast<char>(1 + rng.Below(255));
  return bytes;
}

// The same seed gives the same messages for any prefix.
void FillTxn(Rng& rng, const std::string& prefix, int depth, etcdserverpb::TxnRequest& txn) {
  const auto set_range = [&](auto& message) {
    message.set_key(prefix + SomeBytes(rng));
    if (rng.Chance(0.5)) message.set_range_end(prefix + SomeBytes(rng));
  };
  set_range(*txn.add_compare());
  for (std::uint64_t left = rng.Below(5); left > 0; --left) {
    etcdserverpb::RequestOp& op = rng.Chance(0.5) ? *txn.add_success() : *txn.add_failure();
    const std::uint64_t kind = rng.Below(depth > 0 ? 4 : 3);
    if (kind == 0) set_range(*op.mutable_request_range());
    if (kind == 1) set_range(*op.mutable_request_delete_range());
    if (kind == 3) FillTxn(rng, prefix, depth - 1, *op.mutable_request_txn());
    if (kind != 2) continue;
    op.mutable_request_put()->set_key(prefix + SomeBytes(rng));
    op.mutable_request_put()->set_value(SomeBytes(rng));
  }
}

void FillTxn(Rng& rng, const std::string& prefix, int depth, etcdserverpb::TxnResponse& txn) {
  const auto set_kv = [&](mvccpb::KeyValue& kv) {
    kv.set_key(prefix + SomeBytes(rng));
    kv.set_mod_revision(static_cast<std::int64_t>(rng.Below(1U << 30)));
    kv.set_value(SomeBytes(rng));
  };
  txn.mutable_header()->set_revision(5);
  for (std::uint64_t left = rng.Below(5); left > 0; --left) {
    etcdserverpb::ResponseOp& op = *txn.add_responses();
    const std::uint64_t kind = rng.Below(depth > 0 ? 4 : 3);
    for (std::uint64_t kvs = kind < 2 ? rng.Below(4) : 0; kvs > 0; --kvs) {
      set_kv(kind == 0 ? *op.mutable_response_range()->add_kvs()
                       : *op.mutable_response_delete_range()->add_prev_kvs());
    }
    if (kind == 0) op.mutable_response_range()->set_count(300);
    if (kind == 2) set_kv(*op.mutable_response_put()->mutable_prev_kv());
    if (kind == 3) FillTxn(rng, prefix, depth - 1, *op.mutable_response_txn());
  }
}

template <typename Txn>
std::string SomeTxn(std::uint64_t seed, const std::string& prefix) {
  Rng rng(seed);
  Txn txn;
  FillTxn(rng, prefix, 3, txn);
  return txn.SerializeAsString();
}

std::string PrefixFor(std::uint64_t seed) {
  constexpr std::size_t kSizes[] = {1, 2, 3, 8, 127, 128, 129, 130, 131, 1024};
  return std::string(kSizes[seed % std::size(kSizes)], 'p');
}

// Feeds `response` in parts of up to `part_max` bytes.
template <typename Response>
Response StrippedInParts(std::string_view prefix, const KeyLayout& layout,
                         std::string_view response, std::size_t part_max) {
  Rng rng(response.size());
  StreamStripper stripper(prefix, layout);
  std::string out;
  for (std::string_view rest = response; !rest.empty();) {
    const std::string_view part = rest.substr(0, rng.Below(part_max + 1));
    EXPECT_TRUE(stripper.Append(part, out));
    rest.remove_prefix(part.size());
  }
  EXPECT_TRUE(stripper.complete());
  EXPECT_EQ(out.size(), response.size());
  Response parsed;
  EXPECT_TRUE(parsed.ParseFromString(out));
  return parsed;
}

TEST(AddNamespace, GivesTheBytesThatLibprotobufWould) {
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    std::string out;
    const std::string request = SomeTxn<etcdserverpb::TxnRequest>(seed, "");
    ASSERT_EQ(AddNamespace(PrefixFor(seed), kTxnRequestKeys, request, 1U << 20, out),
              Rewritten::kOk);
    ASSERT_EQ(out, SomeTxn<etcdserverpb::TxnRequest>(seed, PrefixFor(seed))) << "seed " << seed;
  }
}

TEST(StripNamespace, WholeOrInPartsGivesTheResponseWithoutANamespace) {
  using etcdserverpb::TxnResponse;
  for (std::uint64_t seed = 0; seed < 500; ++seed) {
    const std::string prefix = PrefixFor(seed);
    const std::string full = SomeTxn<TxnResponse>(seed, prefix);
    const std::string wanted = SomeTxn<TxnResponse>(seed, "");
    std::string out;
    ASSERT_TRUE(StripNamespace(prefix, kTxnResponseKeys, full, out));
    ASSERT_EQ(out, wanted) << "seed " << seed;
    const auto parsed =
        StrippedInParts<TxnResponse>(prefix, kTxnResponseKeys, full, seed % 3 == 0 ? 2 : 500);
    ASSERT_EQ(parsed.SerializeAsString(), wanted) << "seed " << seed;  // so no unknown fields
  }
}

TEST(StripNamespace, LeavesOutALeasesOtherKeys) {
  using Response = etcdserverpb::LeaseTimeToLiveResponse;
  for (const std::string prefix : {"/", "/a/"}) {
    Response full;
    full.set_ttl(9);
    for (const std::string& key : {"secret"s, prefix + "x", prefix, "s"s, prefix + "y"})
      full.add_keys(key);
    std::string out;
    Response whole;
    ASSERT_TRUE(StripNamespace(prefix, kTimeToLiveResponseKeys, full.SerializeAsString(), out));
    ASSERT_TRUE(whole.ParseFromString(out));
    for (const Response& got : {whole, StrippedInParts<Response>(prefix, kTimeToLiveResponseKeys,
                                                                 full.SerializeAsString(), 3)}) {
      EXPECT_EQ(std::vector(got.keys().begin(), got.keys().end()), (std::vector{"x"s, "y"s}));
      EXPECT_EQ(got.ttl(), 9);
      EXPECT_EQ(got.SerializeAsString().find("secret"), std::string::npos);
    }
  }
}

TEST(StreamStripper, ReportsAMalformedOrTruncatedResponse) {
  std::string out;
  EXPECT_FALSE(StreamStripper("/a/", kRangeResponseKeys).Append(std::string(100, '\xff'), out));
  StreamStripper truncated("/a/", kRangeResponseKeys);
  EXPECT_TRUE(truncated.Append("\x12\x09\x0a\x07/a", out));
  EXPECT_FALSE(truncated.complete());
}

mvcc::EncodedEventsPtr PutAndDelete(const std::string& prefix, std::size_t value_bytes) {
  auto events = std::make_shared<mvcc::EncodedEvents>();
  events->revision = 5;
  for (const bool deletes : {false, true}) {
    etcdserverpb::WatchResponse response;
    mvccpb::Event& event = *response.add_events();
    event.set_type(deletes ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
    event.mutable_kv()->set_key(prefix + "k");
    event.mutable_prev_kv()->set_key(prefix + "k");
    event.mutable_prev_kv()->set_value(std::string(value_bytes, 'v'));
    response.AppendToString(&events->bytes);
    events->ends.push_back(static_cast<std::uint32_t>(events->bytes.size()) |
                           (deletes ? mvcc::EncodedEvents::kDeleteMark : 0));
  }
  return events;
}

TEST(StrippedEvents, AreSharedByNamespaceAndReleasedAfterTheTurn) {
  Budget budget(64U << 20);
  const mvcc::EventMemory memory({}, budget);
  StrippedEvents stripped(memory);
  const auto full = PutAndDelete("/a/b/", 10);
  auto outer = stripped.Of(full, "/a/");
  EXPECT_EQ(outer->bytes, PutAndDelete("b/", 10)->bytes);
  EXPECT_EQ(outer->ends, PutAndDelete("b/", 10)->ends);
  EXPECT_EQ(outer->revision, 5);
  EXPECT_EQ(stripped.Of(full, "/a/b/")->bytes, PutAndDelete("", 10)->bytes);
  EXPECT_EQ(stripped.Of(full, "/a/"), outer);
  stripped.Clear();
  EXPECT_EQ(memory.used(), mvcc::CostOf(*outer));
  outer = nullptr;
  EXPECT_EQ(memory.used(), 0U);
}

TEST(StrippedEvents, LoopsShareASliceOfALargeRevision) {
  Budget budget(64U << 20);
  const mvcc::EventMemory memory({.step = 1000}, budget);
  const auto full = PutAndDelete("/a/", 5000);
  StrippedEvents first_loop(memory);
  StrippedEvents second_loop(memory);
  const SharedBytes slice = first_loop.SliceOf(full, "/a/", full->begin(1), full->end(1));
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(response.ParseFromString(std::string(slice.view())));
  ASSERT_EQ(response.events_size(), 1);
  EXPECT_EQ(response.events(0).kv().key(), "k");
  EXPECT_EQ(response.events(0).prev_kv().key(), "k");
  EXPECT_EQ(second_loop.SliceOf(full, "/a/", full->begin(1), full->end(1)).view().data(),
            slice.view().data());
  EXPECT_LT(memory.used(), full->bytes.size());
}

}  // namespace
}  // namespace coppice::api
