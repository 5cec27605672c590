#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "common/api/part_source.h"

namespace coppice::proxy {

// ReadCosts predicts whether a read is costly from the answers to earlier reads of the same shape
// (ADR 0018). A range's shape is its end and its options, so all pages of a list have one shape.
// All reads of one current key have another.
//
// Shapes are hashed into a fixed table of moving averages. A wrong prediction changes only where a
// read is served. Pure. Thread: its loop's.
class ReadCosts {
 public:
  using Shape = std::uint16_t;

  // Both accept any bytes.
  static Shape OfRange(std::string_view request) {
    // After the key's tag, length and bytes, there is room for one flag but not for a range end.
    const bool one_key =
        request.size() < 2 || request.size() <= static_cast<std::uint8_t>(request[1]) % 128U + 4;
    return one_key ? kOneKey : Scan(request);
  }
  static Shape OfTxn(std::string_view request);

  ReadCosts() {
    sums_.fill(kUnknown);
    sums_[kOneKey] = 0;
  }

  // A shape counts as costly until its first answer, so that a burst of new lists is spread.
  bool Costly(Shape shape) const { return sums_[shape] >= kCostlySteps * kSamples; }

  void Answered(Shape shape, std::uint64_t bytes, const api::Served& served) {
    const std::uint64_t all = served.keys + bytes / kBytesPerStep + (served.work > 0 ? kWorker : 0);
    const auto steps = static_cast<std::uint32_t>(std::min(all, kStepsMax));
    std::uint32_t& sum = sums_[shape];
    sum = sum == kUnknown ? steps * kSamples : sum - sum / kSamples + steps;
  }

 private:
  static constexpr Shape kOneKey = 0;
  static constexpr Shape kShapes = 1024;
  static constexpr std::uint32_t kUnknown = UINT32_MAX;
  static constexpr std::uint32_t kSamples = 64;  // in the moving average
  // In steps of about 50 ns, as mvcc::Effort counts.
  static constexpr std::uint32_t kCostlySteps = 200;
  static constexpr std::uint64_t kBytesPerStep = 256;
  static constexpr std::uint64_t kWorker = 4000;    // a read that left the event loop
  static constexpr std::uint64_t kStepsMax = 8000;  // one outlier makes no shape costly

  static Shape Scan(std::string_view range);
  static Shape OfHash(std::uint64_t hash);

  std::array<std::uint32_t, kShapes> sums_{};  // kSamples times the average
};

}  // namespace coppice::proxy
