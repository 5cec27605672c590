#pragma once

#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

// The requests from which locks and elections are built.
namespace coppice::api {

// StepRequest is a request that a Lock or Election call makes of its node.
struct StepRequest {
  Method method = Method::kUnknown;
  std::string bytes;
};

// Returns the request for the oldest key below `name/`, which is the holder's or leader's.
inline etcdserverpb::RangeRequest OldestBelow(std::string_view name) {
  etcdserverpb::RangeRequest range;
  range.set_key(std::string(name) + '/');
  range.set_range_end(std::string(name) + static_cast<char>('/' + 1));
  range.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  range.set_sort_order(etcdserverpb::RangeRequest::ASCEND);
  range.set_limit(1);
  return range;
}

inline etcdserverpb::RangeRequest RevisionsOf(const std::string& key) {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_keys_only(true);
  return range;
}

// An absent key has revision 0 in both comparisons.
inline void RequireCreatedAt(etcdserverpb::TxnRequest& txn, const std::string& key,
                             Revision revision) {
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(etcdserverpb::Compare::CREATE);
  compare.set_create_revision(revision);
}

inline void RequireModifiedAt(etcdserverpb::TxnRequest& txn, const std::string& key,
                              Revision revision) {
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(revision);
}

}  // namespace coppice::api
