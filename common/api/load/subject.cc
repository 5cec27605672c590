#include "common/api/load/subject.h"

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

}  // namespace

Subject SubjectOf(Method method, std::string_view request) {
  if (method == Method::kRange || method == Method::kDeleteRange) return KeysIn(request, 1, 2);
  if (method == Method::kPut) return KeysIn(request, 1, kNoField);
  Subject subject;
  if (method == Method::kTxn) AddTxnSubject(request, 0, subject);
  return subject;
}

}  // namespace coppice::api
