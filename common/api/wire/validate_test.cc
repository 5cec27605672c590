#include "common/api/wire/validate.h"

#include <gtest/gtest.h>

#include <initializer_list>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/limits.h"
#include "common/api/wire/parse.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

RequestOp Put(const std::string& key) {
  RequestOp op;
  op.mutable_request_put()->set_key(key);
  return op;
}
RequestOp Erase(const std::string& key, const std::string& range_end = "") {
  RequestOp op;
  op.mutable_request_delete_range()->set_key(key);
  op.mutable_request_delete_range()->set_range_end(range_end);
  return op;
}
RequestOp Range(const std::string& key) {
  RequestOp op;
  op.mutable_request_range()->set_key(key);
  return op;
}
TxnRequest Txn(std::initializer_list<RequestOp> success,
               std::initializer_list<RequestOp> failure = {}) {
  TxnRequest txn;
  for (const RequestOp& op : success) *txn.add_success() = op;
  for (const RequestOp& op : failure) *txn.add_failure() = op;
  return txn;
}
RequestOp Nested(const TxnRequest& txn) {
  RequestOp op;
  *op.mutable_request_txn() = txn;
  return op;
}

Status Check(const TxnRequest& txn, int ops_max = 128) {
  return CheckTxn(txn, ops_max);
}
const Status kDuplicate = ToStatus(EtcdError::kDuplicateKey);
const Status kTooMany = ToStatus(EtcdError::kTooManyOps);
const Status kEmptyKey = ToStatus(EtcdError::kEmptyKey);

template <typename Message, typename Out>
Status Parsed(const Message& message, Status (*parse)(std::string_view, Out&)) {
  Out out;
  return parse(message.SerializeAsString(), out);
}

TEST(CheckTxn, ARaisedLimitAppliesToEachListAsInEtcd) {
  constexpr int kOps = 11'000;
  TxnRequest flat;
  TxnRequest nested;
  for (int i = 0; i < kOps; ++i) {
    const RequestOp put = Put("k" + std::to_string(i));
    flat.add_compare()->set_key("k");
    *flat.add_success() = *flat.add_failure() = put;
    *nested.add_success() = Nested(Txn({put}, {Range("k")}));
  }
  EXPECT_EQ(Check(flat, kOps), OkStatus());
  EXPECT_EQ(Check(flat, kOps - 1), kTooMany);
  EXPECT_EQ(Check(nested, kOps + 1), OkStatus());
  EXPECT_EQ(Check(nested, kOps), kTooMany);
}

// Three levels of 22 each: below the limit at each, but 11,132 in the nested ones.
TEST(CheckTxn, NestedTransactionsAreBoundedInAll) {
  TxnRequest txn = Txn({});
  for (int i = 0; i < 22; ++i) *txn.add_success() = Range("k");
  for (int level = 0; level < 2; ++level) {
    TxnRequest outer;
    for (int i = 0; i < 22; ++i) *outer.add_failure() = Nested(txn);
    txn = outer;
  }
  const Status refusal = Check(txn);
  EXPECT_EQ(refusal.code(), kTooMany.code());
  EXPECT_TRUE(MessageOf(refusal).starts_with(MessageOf(kTooMany))) << refusal;
  EXPECT_NE(MessageOf(refusal).find("10000 in all"), std::string::npos) << refusal;
  EXPECT_FALSE(Check(txn, 11'131).ok());
  EXPECT_EQ(Check(txn, 11'132), OkStatus());
}

TEST(CheckTxn, ADuplicateIsFoundWhicheverSideHasMoreKeys) {
  TxnRequest many;
  for (int i = 0; i < 50; ++i) *many.add_success() = Put("k" + std::to_string(i));
  EXPECT_EQ(Check(Txn({Nested(many), Put("k7")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(Txn({Put("k7")})), Nested(many)})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(many), Erase("k7")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(many), Erase("k7", "k8")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(many), Erase("k9", std::string(1, '\0'))})), kDuplicate);
  EXPECT_TRUE(Check(Txn({Nested(many), Erase("l", std::string(1, '\0')), Erase("a", "k")})).ok());
}

TEST(Validate, ARangeNeedsAKeyAndAKnownSort) {
  etcdserverpb::RangeRequest range;
  EXPECT_EQ(Parsed(range, ParseRange), kEmptyKey);
  range.set_key("k");
  EXPECT_TRUE(Parsed(range, ParseRange).ok());
  range.set_sort_order(static_cast<etcdserverpb::RangeRequest::SortOrder>(3));
  EXPECT_EQ(Parsed(range, ParseRange), ToStatus(EtcdError::kInvalidSortOption));
  range.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
  range.set_sort_target(static_cast<etcdserverpb::RangeRequest::SortTarget>(-1));
  EXPECT_EQ(Parsed(range, ParseRange), ToStatus(EtcdError::kInvalidSortOption));
}

TEST(Validate, APutTakesNoValueOrLeaseThatItIgnores) {
  etcdserverpb::PutRequest put;
  EXPECT_EQ(Parsed(put, ParsePut), kEmptyKey);
  put.set_key("k");
  put.set_ignore_value(true);
  put.set_ignore_lease(true);
  EXPECT_TRUE(Parsed(put, ParsePut).ok());
  put.set_lease(5);
  EXPECT_EQ(Parsed(put, ParsePut), ToStatus(EtcdError::kLeaseProvided));
  put.set_value("v");
  EXPECT_EQ(Parsed(put, ParsePut), ToStatus(EtcdError::kValueProvided));
}

TEST(Validate, ADeleteNeedsAKey) {
  EXPECT_EQ(Parsed(etcdserverpb::DeleteRangeRequest(), ParseDelete), kEmptyKey);
}

TEST(Validate, OnlyMutationsAreLimitedInSize) {
  const Limits limits{.request_bytes_max = 10};
  const MethodInfo& put = *FindMethod(Method::kPut);
  EXPECT_TRUE(CheckSize(put, 10, limits).ok());
  EXPECT_EQ(CheckSize(put, 11, limits), ToStatus(EtcdError::kRequestTooLarge));
  EXPECT_TRUE(CheckSize(*FindMethod(Method::kRange), 11, limits).ok());
}

TEST(Validate, KeysInATransactionAreNotEmpty) {
  EXPECT_EQ(Check(Txn({Put("")})), kEmptyKey);
  EXPECT_EQ(Check(Txn({}, {Range("")})), kEmptyKey);
  EXPECT_EQ(Check(Txn({Nested(Txn({Erase("")}))})), kEmptyKey);
  TxnRequest txn;
  txn.add_compare();
  EXPECT_EQ(Check(txn), kEmptyKey);
}

TEST(Validate, AnOperationThatIsNotSetIsKeyNotFound) {
  EXPECT_EQ(Check(Txn({RequestOp()})), ToStatus(EtcdError::kKeyNotFound));
}

TEST(Validate, OperationsCountAsTheLongestList) {
  EXPECT_TRUE(Check(Txn({Range("a"), Range("b")}, {Range("c"), Range("d")}), 2).ok());
  EXPECT_EQ(Check(Txn({Range("a"), Range("b"), Range("c")}), 2), kTooMany);
  TxnRequest compares = Txn({Range("a")});
  for (int i = 0; i < 3; ++i) compares.add_compare()->set_key("k");
  EXPECT_EQ(Check(compares, 2), kTooMany);
}

TEST(Validate, ANestedTransactionHasWhatItsParentLeft) {
  const TxnRequest two = Txn({Range("a"), Range("b")});
  EXPECT_TRUE(Check(Txn({Nested(two)}), 3).ok());
  EXPECT_EQ(Check(Txn({Nested(two), Range("c")}), 3), kTooMany);
}

TEST(Validate, AKeyPutTwiceInABranchIsRefused) {
  EXPECT_EQ(Check(Txn({Put("a"), Put("a")})), kDuplicate);
  EXPECT_EQ(Check(Txn({}, {Put("a"), Put("a")})), kDuplicate);
  EXPECT_TRUE(Check(Txn({Put("a")}, {Put("a")})).ok());
  EXPECT_TRUE(Check(Txn({Put("a"), Put("b"), Range("a")})).ok());
}

TEST(Validate, AKeyPutAndDeletedInABranchIsRefused) {
  EXPECT_EQ(Check(Txn({Put("b"), Erase("b")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Erase("a", "c"), Put("b")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Put("a"), Erase("a", "c")})), kDuplicate);
  EXPECT_TRUE(Check(Txn({Erase("a", "c"), Put("c")})).ok());
  EXPECT_TRUE(Check(Txn({Erase("a", "c"), Put("0")})).ok());
}

TEST(Validate, DeletesMayOverlapEachOther) {
  const TxnRequest txn = Txn({Erase("a", "c"), Erase("b", "e"), Erase("e", "g"), Erase("b")});
  EXPECT_TRUE(Check(txn).ok());
  for (const char* key : {"a", "b", "c", "d", "e", "f"}) {
    TxnRequest with_put = txn;
    *with_put.add_success() = Put(key);
    EXPECT_EQ(Check(with_put), kDuplicate) << key;
  }
}

TEST(Validate, ADeleteFromAKeyOnCoversAllThatFollow) {
  const std::string on(1, '\0');
  for (const char* key : {"b", "c", "z"}) {
    EXPECT_EQ(Check(Txn({Erase("b", on), Put(key)})), kDuplicate) << key;
    EXPECT_EQ(Check(Txn({Put(key), Erase("x", on), Erase("b", on), Erase("y", on)})), kDuplicate);
    EXPECT_EQ(Check(Txn({Nested(Txn({Erase("b", on)})), Put(key)})), kDuplicate) << key;
    EXPECT_EQ(Check(Txn({Nested(Txn({}, {Put(key)})), Erase("b", on)})), kDuplicate) << key;
    EXPECT_EQ(Check(Txn({Erase(on, on), Put(key)})), kDuplicate) << key;
  }
  EXPECT_TRUE(Check(Txn({Erase("b", on), Put("a")})).ok());
  EXPECT_TRUE(Check(Txn({Erase("b", on)}, {Put("b")})).ok());
}

TEST(Validate, NestedPutsMeetTheirParents) {
  EXPECT_EQ(Check(Txn({Nested(Txn({Put("a")})), Put("a")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Put("a"), Nested(Txn({}, {Put("a")}))})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(Txn({Put("a")})), Nested(Txn({Put("a")}))})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(Txn({Put("b")})), Erase("a", "c")})), kDuplicate);
  EXPECT_EQ(Check(Txn({Nested(Txn({Erase("a", "c")})), Put("b")})), kDuplicate);
}

TEST(Validate, BothBranchesOfANestedTransactionMayPutTheSameKey) {
  EXPECT_TRUE(Check(Txn({Nested(Txn({Put("a")}, {Put("a")}))})).ok());
  EXPECT_EQ(Check(Txn({Nested(Txn({Put("a")}, {Put("a")})), Nested(Txn({}, {Put("a")}))})),
            kDuplicate);
}

}  // namespace
}  // namespace coppice::api
