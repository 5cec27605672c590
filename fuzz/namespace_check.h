#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <variant>

#include "common/api/namespace/rewrite.h"
#include "common/api/namespace/stream_stripper.h"
#include "common/api/wire/parse.h"
#include "common/base/check.h"

// Checks that a namespace accepts the same transactions, and keeps all their keys inside.
namespace coppice::fuzz {

constexpr std::string_view kNamespace = "n\xff";

inline bool InNamespace(const mvcc::KeyRange& range) {
  return range.begin.starts_with(kNamespace) && !range.unbounded && range.end <= "o";
}

inline bool InNamespace(const mvcc::TxnOp& txn) {
  const auto inside = [](const mvcc::Op& op) {
    if (const auto* put = std::get_if<mvcc::PutOp>(&op)) return put->key.starts_with(kNamespace);
    if (const auto* range = std::get_if<mvcc::RangeOp>(&op)) return InNamespace(range->range);
    if (const auto* erase = std::get_if<mvcc::DeleteOp>(&op)) return InNamespace(erase->range);
    return InNamespace(*std::get<std::unique_ptr<mvcc::TxnOp>>(op));
  };
  return std::all_of(txn.success.begin(), txn.success.end(), inside) &&
         std::all_of(txn.failure.begin(), txn.failure.end(), inside) &&
         std::all_of(txn.compares.begin(), txn.compares.end(),
                     [](const mvcc::Compare& compare) { return InNamespace(compare.range); });
}

// A transaction has every kind of request and response within it.
inline void CheckNamespace(std::string_view bytes, const api::Limits& limits, bool accepted) {
  std::string out;
  const bool added = api::AddNamespace(kNamespace, api::kTxnRequestKeys, bytes, SIZE_MAX, out) ==
                     api::Rewritten::kOk;
  mvcc::TxnOp op;
  COPPICE_CHECK((added && api::ParseTxn(out, limits, op).ok()) == accepted);
  COPPICE_CHECK(!accepted || InNamespace(op));
  out.clear();
  api::StreamStripper stripper("k", api::kTxnResponseKeys);
  const std::size_t half = bytes.size() / 2;
  const bool whole =
      stripper.Append(bytes.substr(0, half), out) && stripper.Append(bytes.substr(half), out);
  COPPICE_CHECK(out.size() <= bytes.size() &&
                (!whole || !stripper.complete() || out.size() == bytes.size()));
  api::StripNamespace("k", api::kTxnResponseKeys, bytes, out);
}

}  // namespace coppice::fuzz
