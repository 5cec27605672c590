#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "common/base/status.h"

namespace etcdserverpb {
class TxnRequest;
}

namespace coppice::api {

// What etcd's server/etcdserver/api/v3rpc/key.go refuses, with its errors, in its order.

Status CheckRange(std::string_view key, std::int32_t sort_order, std::int32_t sort_target);
Status CheckPut(std::string_view key, bool value_ignored_and_given, bool lease_ignored_and_given);
Status CheckDelete(std::string_view key);

// The highest --max-txn-ops. Every replica decodes a transaction within one turn of its core loop,
// and holds it whole while it applies it.
constexpr int kTxnOpsCeiling = 125'000;

// What all nested transactions of a request may count together. etcd has no such limit, so its
// levels multiply: four of them reach a million operations at the default of 128.
constexpr int NestedOpsMax(int ops_max) {
  return std::max(ops_max, 10'000);
}

// Operations count as max(compares, success, failure); a nested transaction has what its parent
// left. Then no key may be put twice, or put and deleted, in branches that can both run. What etcd
// overlooks is overlooked here too, as clients may rely on it: a nested put only meets the deletes
// beside and below it that come before. A delete to "\0" (from a key on) covers all those keys;
// etcd sees only its first one. Recursion is as deep as the message, which libprotobuf bounds at
// 100.
Status CheckTxn(const etcdserverpb::TxnRequest& txn, int ops_max);

}  // namespace coppice::api
