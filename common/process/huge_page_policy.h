#pragma once

#include <algorithm>
#include <cstddef>

namespace coppice::process {

// HugePagePolicy decides whether the kernel may give the process new huge pages. Linux's khugepaged
// turns any 2 MiB with one used page into a huge page, and so takes back within minutes what a heap
// that has shrunk had released. Huge pages are therefore suspended while the heap is under half its
// peak size and is not growing. A heap that has always been small gets none, so that an idle
// process stays small.
//
// A busy heap grows a little all the time, and its gaps would still fill up. So it also gets none
// from when the filled gaps exceed an allowance until it has reused or outgrown them. Pure.
class HugePagePolicy {
 public:
  static constexpr std::size_t kSmallBytes = 16U << 20;
  static constexpr std::size_t kGrowthBytes = 1U << 20;  // between two samples
  static constexpr int kSamplesAfterGrowth = 10;
  static constexpr std::size_t kUncountedBytes = 32U << 20;  // allowed, plus 1/32 of the heap
  static constexpr int kSamplesAfterGaps = 60;

  // Takes the heap's size in use, and the resident memory that the allocator does not count, about
  // once a second. Returns whether huge pages are wanted.
  bool Sample(std::size_t active_bytes, std::size_t uncounted_bytes = 0) {
    const bool grew = active_bytes >= last_bytes_ + kGrowthBytes;
    samples_left_ = grew ? kSamplesAfterGrowth : std::max(samples_left_ - 1, 0);
    last_bytes_ = active_bytes;
    peak_bytes_ = std::max(peak_bytes_, active_bytes);
    if (peak_bytes_ < kSmallBytes) return false;
    TrackGaps(active_bytes, uncounted_bytes);
    if (gaps_.samples_left > 0) return false;
    return samples_left_ > 0 || active_bytes >= peak_bytes_ / 2;
  }

 private:
  // The last sample in which filled gaps exceeded the allowance.
  struct Gaps {
    std::size_t active_bytes = 0;
    std::size_t peak_bytes = 0;
    int samples_left = 0;  // that must show them reused
  };

  void TrackGaps(std::size_t active_bytes, std::size_t uncounted_bytes) {
    const std::size_t allowance = kUncountedBytes + active_bytes / 32;
    // Near the peak there are few gaps, so uncounted memory is something else, such as stacks.
    if (active_bytes < peak_bytes_ / 8 * 7 && uncounted_bytes > allowance) {
      gaps_ = {active_bytes, peak_bytes_, kSamplesAfterGaps};
    } else if (active_bytes > gaps_.peak_bytes / 8 * 9) {
      gaps_ = {};
    } else if (active_bytes <= gaps_.active_bytes / 8 * 9 && uncounted_bytes <= allowance / 4 * 3) {
      // A larger heap proves nothing: the allocator also counts pages that were never touched, and
      // a burst has enough of those to hide the gaps.
      gaps_.samples_left = std::max(gaps_.samples_left - 1, 0);
    }
  }

  Gaps gaps_;
  std::size_t last_bytes_ = 0;
  std::size_t peak_bytes_ = 0;
  int samples_left_ = 0;
};

}  // namespace coppice::process
