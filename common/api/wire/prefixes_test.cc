#include "common/api/wire/prefixes.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/base/coding.h"
#include "common/mvcc_types/key_range.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

std::string RangeOver(const std::string& key, const std::string& range_end) {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_range_end(range_end);
  return range.SerializeAsString();
}

std::vector<std::string> ShortKeys(std::size_t size_max) {
  std::vector<std::string> keys{""};
  for (std::size_t i = 0; keys[i].size() < size_max; ++i) {
    for (const char c : {'\0', '\x01', '\xfe', '\xff'}) keys.push_back(keys[i] + c);
  }
  return keys;
}

TEST(Prefixes, ARangeThatIsWithinContainsNoOtherKey) {
  const std::vector<std::string> bounds = ShortKeys(2);
  const std::vector<std::string> keys = ShortKeys(3);
  for (const std::string& prefix : bounds) {
    for (const std::string& begin : bounds) {
      for (const std::string& end : bounds) {
        if (prefix.empty() || !RangeIsWithin(RangeOver(begin, end), {&prefix, 1})) continue;
        const auto range = mvcc::KeyRange::FromWire(begin, end);
        for (const std::string& key : keys) {
          ASSERT_TRUE(!range.Contains(key) || key.starts_with(prefix));
        }
      }
    }
  }
}

TEST(Prefixes, KeysListsAndPagesAreWithin) {
  const std::vector<std::string> prefixes = {"/a/", "b\xff", "\xff"};
  const std::string all(1, '\0');
  EXPECT_TRUE(RangeIsWithin(RangeOver("/a/k", ""), prefixes));
  EXPECT_TRUE(RangeIsWithin(RangeOver("/a/", "/a0"), prefixes));
  EXPECT_TRUE(RangeIsWithin(RangeOver("/a/k", "/a/l"), prefixes));
  EXPECT_TRUE(RangeIsWithin(RangeOver("b\xff", "c"), prefixes));
  EXPECT_TRUE(RangeIsWithin(RangeOver("\xff", all), prefixes));
  EXPECT_FALSE(RangeIsWithin(RangeOver("/a", "/a0"), prefixes));
  EXPECT_FALSE(RangeIsWithin(RangeOver("/a/", "c"), prefixes));
  EXPECT_FALSE(RangeIsWithin(RangeOver("/a/", all), prefixes));
}

TEST(Prefixes, EveryPartOfATransactionMustBeWithin) {
  const std::vector<std::string> prefixes = {"a", "c"};
  etcdserverpb::TxnRequest within;
  within.add_compare()->set_key("a");
  within.add_success()->mutable_request_range()->set_key("c");
  within.add_failure()->mutable_request_txn()->add_compare()->set_key("c");
  EXPECT_TRUE(TxnIsWithin(within.SerializeAsString(), prefixes));
  std::vector<etcdserverpb::TxnRequest> outside(5, within);
  outside[0].mutable_compare(0)->set_range_end("d");
  outside[1].add_failure()->mutable_request_range()->set_key("b");
  outside[2].mutable_failure(0)->mutable_request_txn()->add_compare()->set_key("b");
  outside[3].add_success()->mutable_request_put()->set_key("a");
  outside[4].Clear();
  for (const auto& txn : outside) {
    EXPECT_FALSE(TxnIsWithin(txn.SerializeAsString(), prefixes)) << txn.DebugString();
  }
}

TEST(Prefixes, RangesThatProtobufWouldMergeAreNotWithin) {
  const std::vector<std::string> prefixes = {"a", "c"};
  std::string operation;
  PutBytesField(operation, 1, RangeOver("c", "d"));
  PutBytesField(operation, 1, RangeOver("a", ""));
  std::string txn;
  PutBytesField(txn, 2, operation);
  EXPECT_FALSE(TxnIsWithin(txn, prefixes));
}

}  // namespace
}  // namespace coppice::api
