#pragma once

#include <array>
#include <cstdint>

#include "common/base/coding.h"

namespace coppice::api {

// KeyLayout says where one of etcd's messages has keys. Constant. Thread: any.
struct KeyLayout {
  enum class Kind : std::uint8_t {
    kKey,
    kRangeEnd,
    kAnyKey,  // in a repeated field of a response, which may also have keys outside the namespace
    kMessage,
  };
  struct Field {
    std::uint32_t number = 0;  // 0: this entry is unused
    Kind kind = Kind::kKey;
    const KeyLayout* nested = nullptr;  // of a kMessage
  };

  const Field* Find(std::uint32_t tag) const {
    for (const Field& field : fields) {
      if (field.number == 0) break;
      if (tag == WireTag(field.number, WireType::kBytes)) return &field;
    }
    return nullptr;
  }

  std::array<Field, 4> fields{};
};

extern const KeyLayout kRangeRequestKeys;  // also of a DeleteRangeRequest
extern const KeyLayout kPutRequestKeys;
extern const KeyLayout kTxnRequestKeys;
extern const KeyLayout kStampsRequestKeys;

extern const KeyLayout kRangeResponseKeys;  // also of a PutResponse
extern const KeyLayout kDeleteResponseKeys;
extern const KeyLayout kTxnResponseKeys;
extern const KeyLayout kTimeToLiveResponseKeys;
extern const KeyLayout kWatchResponseKeys;

}  // namespace coppice::api
