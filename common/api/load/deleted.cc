#include "common/api/load/deleted.h"

#include <algorithm>

#include "common/api/wire/wire_scan.h"
#include "common/base/coding.h"

namespace coppice::api {
namespace {

// As WireReader::Next, but returns what there is of a field that is cut off.
bool NextOfCutMessage(WireReader& in, WireField& field) {
  field = {};
  if (in.done() || !in.Tag(field.number, field.type) || !in.Varint(field.varint)) return false;
  return field.type != WireType::kBytes ||
         in.Raw(std::min<std::uint64_t>(field.varint, in.left()), field.bytes);
}

void AddDeletedRange(std::string_view request, std::string_view response, Deleted& out) {
  const std::uint64_t keys = VarintFieldOf(response, 2);
  out.keys += keys;
  if (keys <= out.largest_keys) return;
  out.largest_keys = keys;
  out.largest = request;
}

// Pairs the operations of the branch that ran with their responses.
void AddDeletedByTxn(std::string_view request, std::string_view response, int depth, Deleted& out) {
  const std::uint32_t branch = VarintFieldOf(response, 2) != 0 ? 2 : 3;
  WireReader results(response);
  for (FieldScanner ops(request); ops.Next();) {
    if (ops.tag() != WireTag(branch, WireType::kBytes)) continue;
    WireField field;
    while (field.number != 3 && NextOfCutMessage(results, field)) {
    }
    WireReader result(field.bytes);
    if (!NextOfCutMessage(result, field)) {
      out.partial = true;
    } else if (field.number == 3) {
      AddDeletedRange(BytesFieldOf(ops.bytes(), 3), field.bytes, out);
    } else if (field.number == 4 && depth < FieldScanner::kDepthMax) {
      AddDeletedByTxn(BytesFieldOf(ops.bytes(), 4), field.bytes, depth + 1, out);
    }
  }
}

}  // namespace

Deleted DeletedBy(Method method, std::string_view request, std::string_view response) {
  Deleted out;
  if (method == Method::kDeleteRange) AddDeletedRange(request, response, out);
  if (method == Method::kTxn) AddDeletedByTxn(request, response, 0, out);
  return out;
}

}  // namespace coppice::api
