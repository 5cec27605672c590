#include "common/mvcc/quota.h"

#include <algorithm>
#include <memory>
#include <variant>
#include <vector>

namespace coppice::mvcc {
namespace {

std::uint64_t GrowthOfPut(const PutOp& put) {
  constexpr std::uint64_t kFieldBytes = 32;  // tags, lengths, revisions and the lease
  return put.key.size() + put.value.size() + kFieldBytes + kQuotaRowBytes;
}

std::uint64_t GrowthOfTxn(const TxnOp& txn) {
  std::uint64_t larger = 0;
  for (const std::vector<Op>* branch : {&txn.success, &txn.failure}) {
    std::uint64_t bytes = 0;
    for (const Op& op : *branch) {
      if (const auto* put = std::get_if<PutOp>(&op)) bytes += GrowthOfPut(*put);
      if (const auto* inner = std::get_if<std::unique_ptr<TxnOp>>(&op)) {
        bytes += GrowthOfTxn(**inner);
      }
    }
    larger = std::max(larger, bytes);
  }
  return larger;
}

}  // namespace

std::uint64_t QuotaUsedBytes(const Store& store, std::uint64_t disk_bytes) {
  constexpr std::uint64_t kMetadataBytes = 16U << 10;
  return std::max(std::min(disk_bytes, store.HistoryBytes() + kMetadataBytes), store.ValueBytes());
}

std::uint64_t GrowthOf(const Command& command) {
  if (!NeedsSpace(command)) return 0;
  if (const auto* put = std::get_if<PutOp>(&command)) return GrowthOfPut(*put);
  if (const auto* txn = std::get_if<TxnOp>(&command)) return GrowthOfTxn(*txn);
  return kQuotaLeaseBytes;
}

}  // namespace coppice::mvcc
