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
// A busy heap grows a little all the time, and its gaps would still fill up. So below its peak, it
// also gets none while the filled gaps exceed an allowance. Pure.
class HugePagePolicy {
 public:
  static constexpr std::size_t kSmallBytes = 16U << 20;
  static constexpr std::size_t kGrowthBytes = 1U << 20;  // between two samples
  static constexpr int kSamplesAfterGrowth = 10;
  static constexpr std::size_t kUncountedBytes = 32U << 20;  // allowed, plus 1/32 of the heap

  // Takes the heap's size in use, and the resident memory that the allocator does not count, about
  // once a second. Returns whether huge pages are wanted.
  bool Sample(std::size_t active_bytes, std::size_t uncounted_bytes = 0) {
    const bool grew = active_bytes >= last_bytes_ + kGrowthBytes;
    samples_left_ = grew ? kSamplesAfterGrowth : std::max(samples_left_ - 1, 0);
    last_bytes_ = active_bytes;
    peak_bytes_ = std::max(peak_bytes_, active_bytes);
    if (peak_bytes_ < kSmallBytes) return false;
    // Near the peak there are few gaps, so uncounted memory is something else, such as stacks.
    const bool has_gaps = active_bytes < peak_bytes_ / 8 * 7;
    if (has_gaps && uncounted_bytes > kUncountedBytes + active_bytes / 32) return false;
    return samples_left_ > 0 || active_bytes >= peak_bytes_ / 2;
  }

 private:
  std::size_t last_bytes_ = 0;
  std::size_t peak_bytes_ = 0;
  int samples_left_ = 0;
};

}  // namespace coppice::process
