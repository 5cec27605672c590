#include "common/api/wire/validate.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "common/api/errors.h"
#include "common/api/limits.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using Ops = google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>;
using Keys = std::set<std::string_view>;  // they point into the request

// Whoever has less goes into whoever has more, so that a chain of nested transactions does not move
// every key once for each level.
void Join(Keys& to, Keys&& from) {
  if (to.size() < from.size()) std::swap(to, from);
  to.merge(from);
}

bool Share(const Keys& a, const Keys& b) {
  const Keys& few = a.size() < b.size() ? a : b;
  const Keys& many = a.size() < b.size() ? b : a;
  return std::any_of(few.begin(), few.end(),
                     [&](std::string_view key) { return many.contains(key); });
}

// Keys that deletes cover: single ones, disjoint ranges that neither touch nor overlap, and all
// from some key on. The views point into the request.
class Deleted {
 public:
  void Add(std::string_view key, std::string_view range_end) {
    if (range_end.empty()) {
      keys_.insert(key);
    } else if (range_end == std::string_view("\0", 1)) {
      from_ = from_.has_value() ? std::min(*from_, key) : key;
    } else if (key < range_end) {
      AddRange(key, range_end);
    }
  }
  void Join(Deleted&& other) {
    if (size() < other.size()) std::swap(*this, other);
    keys_.merge(other.keys_);
    for (const auto& [begin, end] : other.ranges_) AddRange(begin, end);
    if (other.from_.has_value()) Add(*other.from_, std::string_view("\0", 1));
  }
  bool Contains(std::string_view key) const {
    if (keys_.contains(key) || (from_.has_value() && key >= *from_)) return true;
    auto after = ranges_.upper_bound(key);
    return after != ranges_.begin() && key < std::prev(after)->second;
  }
  bool ContainsAnyOf(const Keys& keys) const {
    if (keys.size() <= size()) {
      return std::any_of(keys.begin(), keys.end(),
                         [this](std::string_view key) { return Contains(key); });
    }
    const auto has_one = [&keys](const auto& range) {
      const auto first = keys.lower_bound(range.first);
      return first != keys.end() && *first < range.second;
    };
    return Share(keys_, keys) || std::any_of(ranges_.begin(), ranges_.end(), has_one) ||
           (from_.has_value() && *keys.rbegin() >= *from_);
  }
  std::size_t size() const { return keys_.size() + ranges_.size(); }

 private:
  void AddRange(std::string_view begin, std::string_view end) {
    auto it = ranges_.upper_bound(begin);
    if (it != ranges_.begin() && std::prev(it)->second >= begin) --it;
    while (it != ranges_.end() && it->first <= end) {
      begin = std::min(begin, it->first);
      end = std::max(end, it->second);
      it = ranges_.erase(it);
    }
    ranges_.emplace(begin, end);
  }

  Keys keys_;
  std::map<std::string_view, std::string_view> ranges_;  // begin -> end
  std::optional<std::string_view> from_;                 // by a range_end of "\0"
};

struct Touched {
  Keys puts;
  Deleted deletes;
};

Status Duplicate() {
  return ToStatus(EtcdError::kDuplicateKey);
}

Status TooManyNestedOps() {
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("{}: nested transactions may have {} in all, or --max-txn-ops if "
                                "that is higher",
                                MessageOf(ToStatus(EtcdError::kTooManyOps)), NestedOpsMax(0)));
}

Status CheckIntervals(const Ops& ops, Touched& touched);

// The puts and deletes of a nested transaction's two branches join those of `touched`. Both
// branches may put the same key: only one runs.
Status CheckNested(const etcdserverpb::TxnRequest& txn, Touched& touched) {
  Touched success;
  COPPICE_RETURN_IF_ERROR(CheckIntervals(txn.success(), success));
  Touched failure;
  COPPICE_RETURN_IF_ERROR(CheckIntervals(txn.failure(), failure));
  for (const Touched* branch : {&success, &failure}) {
    if (Share(touched.puts, branch->puts) || touched.deletes.ContainsAnyOf(branch->puts)) {
      return Duplicate();
    }
  }
  for (Touched* branch : {&success, &failure}) {
    Join(touched.puts, std::move(branch->puts));
    touched.deletes.Join(std::move(branch->deletes));
  }
  return OkStatus();
}

Status CheckIntervals(const Ops& ops, Touched& touched) {
  for (const auto& op : ops) {
    if (!op.has_request_delete_range()) continue;
    const auto& erase = op.request_delete_range();
    touched.deletes.Add(erase.key(), erase.range_end());
  }
  for (const auto& op : ops) {
    if (op.has_request_txn()) COPPICE_RETURN_IF_ERROR(CheckNested(op.request_txn(), touched));
  }
  for (const auto& op : ops) {
    if (!op.has_request_put()) continue;
    const std::string_view key = op.request_put().key();
    if (touched.deletes.Contains(key) || !touched.puts.insert(key).second) return Duplicate();
  }
  return OkStatus();
}

int CountOps(const etcdserverpb::TxnRequest& txn) {
  return std::max({txn.compare_size(), txn.success_size(), txn.failure_size()});
}

// `left` is what nested transactions may still count. The check stops once it is negative.
Status CheckOps(const etcdserverpb::TxnRequest& txn, int ops_max, int& left);

Status CheckOp(const etcdserverpb::RequestOp& op, int ops_max, int& left) {
  switch (op.request_case()) {
    case etcdserverpb::RequestOp::kRequestRange: {
      const auto& range = op.request_range();
      return CheckRange(range.key(), range.sort_order(), range.sort_target());
    }
    case etcdserverpb::RequestOp::kRequestPut: {
      const auto& put = op.request_put();
      return CheckPut(put.key(), put.ignore_value() && !put.value().empty(),
                      put.ignore_lease() && put.lease() != 0);
    }
    case etcdserverpb::RequestOp::kRequestDeleteRange:
      return CheckDelete(op.request_delete_range().key());
    case etcdserverpb::RequestOp::kRequestTxn:
      left -= CountOps(op.request_txn());
      return CheckOps(op.request_txn(), ops_max, left);
    case etcdserverpb::RequestOp::REQUEST_NOT_SET:
      break;
  }
  return ToStatus(EtcdError::kKeyNotFound);
}

Status CheckOps(const etcdserverpb::TxnRequest& txn, int ops_max, int& left) {
  const int ops = CountOps(txn);
  if (ops > ops_max) return ToStatus(EtcdError::kTooManyOps);
  if (left < 0) return TooManyNestedOps();
  for (const auto& compare : txn.compare()) {
    if (compare.key().empty()) return ToStatus(EtcdError::kEmptyKey);
  }
  for (const auto& op : txn.success()) COPPICE_RETURN_IF_ERROR(CheckOp(op, ops_max - ops, left));
  for (const auto& op : txn.failure()) COPPICE_RETURN_IF_ERROR(CheckOp(op, ops_max - ops, left));
  return OkStatus();
}

}  // namespace

Status CheckSize(const MethodInfo& method, std::size_t request_bytes, const Limits& limits) {
  if (!method.writes || request_bytes <= limits.request_bytes_max) return OkStatus();
  return ToStatus(EtcdError::kRequestTooLarge);
}

Status CheckRange(std::string_view key, std::int32_t sort_order, std::int32_t sort_target) {
  if (key.empty()) return ToStatus(EtcdError::kEmptyKey);
  if (!etcdserverpb::RangeRequest::SortOrder_IsValid(sort_order) ||
      !etcdserverpb::RangeRequest::SortTarget_IsValid(sort_target)) {
    return ToStatus(EtcdError::kInvalidSortOption);
  }
  return OkStatus();
}

Status CheckPut(std::string_view key, bool value_ignored_and_given, bool lease_ignored_and_given) {
  if (key.empty()) return ToStatus(EtcdError::kEmptyKey);
  if (value_ignored_and_given) return ToStatus(EtcdError::kValueProvided);
  if (lease_ignored_and_given) return ToStatus(EtcdError::kLeaseProvided);
  return OkStatus();
}

Status CheckDelete(std::string_view key) {
  return key.empty() ? ToStatus(EtcdError::kEmptyKey) : OkStatus();
}

Status CheckTxn(const etcdserverpb::TxnRequest& txn, int ops_max) {
  int left = NestedOpsMax(ops_max);
  COPPICE_RETURN_IF_ERROR(CheckOps(txn, ops_max, left));
  // Only now, as counting bounds what this costs.
  Touched success;
  COPPICE_RETURN_IF_ERROR(CheckIntervals(txn.success(), success));
  Touched failure;
  return CheckIntervals(txn.failure(), failure);
}

}  // namespace coppice::api
