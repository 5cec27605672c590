#include "common/api/namespace/key_layout.h"

namespace coppice::api {
namespace {

constexpr KeyLayout::Field KeyAt(std::uint32_t number) {
  return {number, KeyLayout::Kind::kKey};
}
constexpr KeyLayout::Field RangeEndAt(std::uint32_t number) {
  return {number, KeyLayout::Kind::kRangeEnd};
}
constexpr KeyLayout::Field MessageAt(std::uint32_t number, const KeyLayout& nested) {
  return {number, KeyLayout::Kind::kMessage, &nested};
}

constexpr KeyLayout kCompareKeys{{KeyAt(3), RangeEndAt(64)}};
constexpr KeyLayout kRequestOpKeys{{MessageAt(1, kRangeRequestKeys), MessageAt(2, kPutRequestKeys),
                                    MessageAt(3, kRangeRequestKeys),
                                    MessageAt(4, kTxnRequestKeys)}};
constexpr KeyLayout kKeyValueKeys{{KeyAt(1)}};
constexpr KeyLayout kResponseOpKeys{
    {MessageAt(1, kRangeResponseKeys), MessageAt(2, kRangeResponseKeys),
     MessageAt(3, kDeleteResponseKeys), MessageAt(4, kTxnResponseKeys)}};
constexpr KeyLayout kEventKeys{{MessageAt(2, kKeyValueKeys), MessageAt(3, kKeyValueKeys)}};

}  // namespace

constexpr KeyLayout kRangeRequestKeys{{KeyAt(1), RangeEndAt(2)}};
constexpr KeyLayout kPutRequestKeys{{KeyAt(1)}};
constexpr KeyLayout kTxnRequestKeys{
    {MessageAt(1, kCompareKeys), MessageAt(2, kRequestOpKeys), MessageAt(3, kRequestOpKeys)}};
constexpr KeyLayout kStampsRequestKeys{{MessageAt(1, kKeyValueKeys)}};

constexpr KeyLayout kRangeResponseKeys{{MessageAt(2, kKeyValueKeys)}};
constexpr KeyLayout kDeleteResponseKeys{{MessageAt(3, kKeyValueKeys)}};
constexpr KeyLayout kTxnResponseKeys{{MessageAt(3, kResponseOpKeys)}};
constexpr KeyLayout kTimeToLiveResponseKeys{{KeyLayout::Field{5, KeyLayout::Kind::kAnyKey}}};
constexpr KeyLayout kWatchResponseKeys{{MessageAt(11, kEventKeys)}};

}  // namespace coppice::api
