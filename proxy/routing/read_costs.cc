#include "proxy/routing/read_costs.h"

#include <bit>

#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/base/rng.h"

namespace coppice::proxy {

ReadCosts::Shape ReadCosts::OfHash(std::uint64_t hash) {
  return hash == 0 ? kOneKey : static_cast<Shape>(1 + hash % (kShapes - 1));
}

// Numbers count by their magnitude, because revisions change from one list to the next.
ReadCosts::Shape ReadCosts::Scan(std::string_view range) {
  constexpr std::uint32_t kKey = 1;
  constexpr std::uint32_t kSerializable = 7;
  std::uint64_t hash = 0;
  WireReader reader(range);
  for (WireField field; reader.Next(field);) {
    if (field.number == kKey || field.number == kSerializable) continue;
    const std::uint64_t value = field.bytes.empty()
                                    ? static_cast<std::uint32_t>(std::bit_width(field.varint))
                                    : Crc32c(0, field.bytes);
    hash += Mix64(value << 32 | field.number);
  }
  return OfHash(reader.failed() ? 0 : hash);
}

// The ranges of both branches make the shape. Compares and nested transactions do not.
ReadCosts::Shape ReadCosts::OfTxn(std::string_view request) {
  constexpr std::uint32_t kCompare = 1;
  constexpr std::uint32_t kRangeOp = 1;
  std::uint64_t hash = 0;
  WireReader reader(request);
  for (WireField field; reader.Next(field);) {
    if (field.number == kCompare) continue;
    hash += Mix64(1U + OfRange(BytesFieldOf(field.bytes, kRangeOp)));
  }
  return OfHash(hash == Mix64(1) ? 0 : hash);  // a lone get is like any other
}

}  // namespace coppice::proxy
