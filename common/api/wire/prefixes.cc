#include "common/api/wire/prefixes.h"

#include <algorithm>
#include <cstdint>

#include "common/api/wire/wire_scan.h"

namespace coppice::api {
namespace {

using Prefixes = std::span<const std::string>;

// Whether no key between the prefix's keys and `range_end` is outside the prefix.
bool EndsWithin(std::string_view range_end, std::string_view prefix) {
  const std::size_t last = prefix.find_last_not_of('\xff');
  if (range_end.empty() || last == std::string_view::npos) return true;
  if (range_end == std::string_view("\0", 1)) return false;  // all keys from there on
  if (range_end.starts_with(prefix)) return true;
  return range_end.size() == last + 1 && range_end.starts_with(prefix.substr(0, last)) &&
         static_cast<unsigned char>(range_end[last]) ==
             static_cast<unsigned char>(prefix[last]) + 1;
}

bool KeysAreWithin(std::string_view message, std::uint32_t key_field, std::uint32_t end_field,
                   Prefixes prefixes) {
  std::string_view key;
  std::string_view range_end;
  FieldScanner fields(message);
  while (fields.Next()) {
    if (fields.tag() == WireTag(key_field, WireType::kBytes)) key = fields.bytes();
    if (fields.tag() == WireTag(end_field, WireType::kBytes)) range_end = fields.bytes();
  }
  return std::any_of(prefixes.begin(), prefixes.end(), [&](std::string_view prefix) {
    return key.starts_with(prefix) && EndsWithin(range_end, prefix);
  });
}

bool NestedTxnIsWithin(std::string_view txn, Prefixes prefixes, int depth);

// Protobuf merges a field that occurs twice, so two ranges within could make one that is not.
bool OperationIsWithin(std::string_view operation, Prefixes prefixes, int depth) {
  FieldScanner fields(operation);
  if (!fields.Next()) return false;
  const std::uint32_t tag = fields.tag();
  const std::string_view body = fields.bytes();
  if (fields.Next()) return false;
  if (tag == WireTag(1, WireType::kBytes)) return RangeIsWithin(body, prefixes);
  return tag == WireTag(4, WireType::kBytes) && NestedTxnIsWithin(body, prefixes, depth + 1);
}

bool NestedTxnIsWithin(std::string_view txn, Prefixes prefixes, int depth) {
  // An empty transaction asks for the revision of all keys.
  if (txn.empty() || depth > FieldScanner::kDepthMax) return false;
  FieldScanner fields(txn);
  while (fields.Next()) {
    const std::uint32_t tag = fields.tag();
    if (tag == WireTag(1, WireType::kBytes)) {
      if (!KeysAreWithin(fields.bytes(), 3, 64, prefixes)) return false;
    } else if (tag == WireTag(2, WireType::kBytes) || tag == WireTag(3, WireType::kBytes)) {
      if (!OperationIsWithin(fields.bytes(), prefixes, depth)) return false;
    }
  }
  return true;
}

}  // namespace

bool RangeIsWithin(std::string_view range_request, std::span<const std::string> prefixes) {
  return KeysAreWithin(range_request, 1, 2, prefixes);
}

bool TxnIsWithin(std::string_view txn_request, std::span<const std::string> prefixes) {
  return NestedTxnIsWithin(txn_request, prefixes, 0);
}

}  // namespace coppice::api
