#include "common/api/load/subject.h"

#include <algorithm>

#include "common/api/wire/parse.h"
#include "common/api/wire/wire_scan.h"

namespace coppice::api {
namespace {

constexpr int kSubjectDepthMax = 8;    // of nested transactions
constexpr std::uint32_t kNoField = 0;  // no message has one of this number

Subject KeysIn(std::string_view message, std::uint32_t key_field, std::uint32_t end_field) {
  Subject subject;
  for (FieldScanner fields(message); fields.Next();) {
    if (fields.tag() == WireTag(key_field, WireType::kBytes)) subject.key = fields.bytes();
    if (fields.tag() == WireTag(end_field, WireType::kBytes)) subject.range_end = fields.bytes();
  }
  if (!subject.key) subject.range_end = {};
  return subject;
}

void Prefer(const Subject& next, Subject& best) {
  if (best.key && (next.range_end.empty() || !best.range_end.empty())) return;
  best.key = next.key;
  best.range_end = next.range_end;
}

void AddTxnSubject(std::string_view txn, int depth, Subject& out);

void AddOpSubject(std::string_view op, int depth, Subject& out) {
  for (FieldScanner fields(op); fields.Next();) {
    switch (fields.tag()) {
      case WireTag(3, WireType::kBytes):
        ++out.deletes;
        [[fallthrough]];
      case WireTag(1, WireType::kBytes):  // a range
        ++out.operations;
        Prefer(KeysIn(fields.bytes(), 1, 2), out);
        break;
      case WireTag(2, WireType::kBytes):  // a put
        out.may_put = true;
        ++out.operations;
        Prefer(KeysIn(fields.bytes(), 1, kNoField), out);
        break;
      case WireTag(4, WireType::kBytes):
        out.may_put = out.may_put || depth == kSubjectDepthMax;
        if (depth < kSubjectDepthMax) AddTxnSubject(fields.bytes(), depth + 1, out);
        break;
      default:
        break;
    }
  }
}

void AddTxnSubject(std::string_view txn, int depth, Subject& out) {
  Subject compared;
  for (FieldScanner fields(txn); fields.Next();) {
    if (fields.tag() == WireTag(1, WireType::kBytes)) {
      Prefer(KeysIn(fields.bytes(), 3, 64), compared);
    } else if (fields.tag() == WireTag(2, WireType::kBytes) ||
               fields.tag() == WireTag(3, WireType::kBytes)) {
      AddOpSubject(fields.bytes(), depth, out);
    }
  }
  Prefer(compared, out);
}

void AddTxnRanges(std::string_view txn, Ranges& out);

void AddBranchRanges(std::string_view txn, std::uint32_t branch, Ranges& out) {
  for (FieldScanner ops(txn); ops.Next();) {
    if (ops.tag() != WireTag(branch, WireType::kBytes)) continue;
    for (FieldScanner fields(ops.bytes()); fields.Next();) {
      if (fields.tag() == WireTag(1, WireType::kBytes)) out.push_back(fields.bytes());
      if (fields.tag() == WireTag(4, WireType::kBytes)) AddTxnRanges(fields.bytes(), out);
    }
  }
}

void AddTxnRanges(std::string_view txn, Ranges& out) {
  const auto before = std::ssize(out);
  AddBranchRanges(txn, 2, out);
  const auto successes = std::ssize(out) - before;
  AddBranchRanges(txn, 3, out);
  const auto success = out.begin() + before;
  const auto failure = success + successes;
  out.end() - failure > successes ? out.erase(success, failure) : out.erase(failure, out.end());
}

}  // namespace

Ranges RangesOfTxn(std::string_view txn) {
  Ranges ranges;
  if (OnlyReads(Method::kTxn, txn)) AddTxnRanges(txn, ranges);  // which also limits the nesting
  return ranges;
}

std::uint32_t RequestsInTxn(std::string_view txn) {
  return std::max(static_cast<std::uint32_t>(RangesOfTxn(txn).size()), 1U);
}

Subject SubjectOf(Method method, std::string_view request) {
  if (method == Method::kRange || method == Method::kDeleteRange) return KeysIn(request, 1, 2);
  if (method == Method::kPut) return KeysIn(request, 1, kNoField);
  Subject subject;
  if (method == Method::kTxn) AddTxnSubject(request, 0, subject);
  return subject;
}

}  // namespace coppice::api
