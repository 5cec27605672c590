#include "common/api/wire/ownership.h"

#include <cstdint>

#include "common/api/wire/wire_scan.h"
#include "common/base/lock_key.h"
#include "common/mvcc_types/ops.h"

namespace coppice::api {
namespace {

// Mutex.IsOwner compares the lock key's create revision with the one that it was given.
bool CompareDecidesOwnership(std::string_view compare) {
  FieldScanner fields(compare);
  while (fields.Next()) {
    if (fields.tag() == WireTag(3, WireType::kBytes) && LooksLikeLockKey(fields.bytes()))
      return true;
    if (fields.tag() == WireTag(5, WireType::kVarint) && fields.number() != 0) return true;
  }
  return false;
}

bool NestedTxnDecidesOwnership(std::string_view txn, int depth) {
  if (depth > FieldScanner::kDepthMax) return false;  // parsing refuses it
  FieldScanner fields(txn);
  while (fields.Next()) {
    const std::uint32_t tag = fields.tag();
    if (tag == WireTag(1, WireType::kBytes) && CompareDecidesOwnership(fields.bytes())) return true;
    if (tag != WireTag(2, WireType::kBytes) && tag != WireTag(3, WireType::kBytes)) continue;
    FieldScanner op(fields.bytes());
    while (op.Next()) {
      if (op.tag() == WireTag(1, WireType::kBytes) && RangeDecidesOwnership(op.bytes()))
        return true;
      const bool nested = op.tag() == WireTag(4, WireType::kBytes);
      if (nested && NestedTxnDecidesOwnership(op.bytes(), depth + 1)) return true;
    }
  }
  return false;
}

}  // namespace

bool RangeDecidesOwnership(std::string_view range_request) {
  std::string_view key;
  bool single_key = true;
  bool first_only = false;
  bool historical = false;
  bool older_only = false;
  auto sort_target = mvcc::SortTarget::kKey;
  FieldScanner fields(range_request);
  while (fields.Next()) {
    switch (fields.tag()) {
      case WireTag(1, WireType::kBytes):
        key = fields.bytes();
        break;
      case WireTag(2, WireType::kBytes):
        single_key = fields.bytes().empty();
        break;
      case WireTag(3, WireType::kVarint):
        first_only = fields.number() == 1;
        break;
      case WireTag(4, WireType::kVarint):
        historical = static_cast<std::int64_t>(fields.number()) > 0;
        break;
      case WireTag(6, WireType::kVarint):
        sort_target = static_cast<mvcc::SortTarget>(fields.number());
        break;
      case WireTag(11, WireType::kVarint):  // max_mod_revision
      case WireTag(13, WireType::kVarint):  // max_create_revision
        older_only = older_only || fields.number() != 0;
        break;
      default:
        break;
    }
  }
  if (historical) return false;
  if (single_key) return LooksLikeLockKey(key);
  // A recipe asks for the head of the queue, or for the contenders ahead of its own key.
  if (sort_target == mvcc::SortTarget::kCreate) return first_only || older_only;
  return sort_target == mvcc::SortTarget::kMod && older_only;
}

bool TxnDecidesOwnership(std::string_view txn_request) {
  return NestedTxnDecidesOwnership(txn_request, 0);
}

}  // namespace coppice::api
