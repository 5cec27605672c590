#pragma once

#include <algorithm>
#include <cstddef>

namespace coppice::process {

// HugePagePolicy decides whether the kernel may give the process new huge pages. Linux's khugepaged
// turns any 2 MiB with one used page into a huge page, and so takes back within minutes what a heap
// that has shrunk had released. Huge pages are therefore suspended while the heap is under half its
// peak size and is not growing. A heap that has always been small gets none, so that an idle
// process stays small. Pure.
class HugePagePolicy {
 public:
  static constexpr std::size_t kSmallBytes = 16U << 20;
  static constexpr std::size_t kGrowthBytes = 1U << 20;  // between two samples
  static constexpr int kSamplesAfterGrowth = 10;

  // Takes the heap's size in use, about once a second. Returns whether huge pages are wanted.
  bool Sample(std::size_t active_bytes) {
    const bool grew = active_bytes >= last_bytes_ + kGrowthBytes;
    samples_left_ = grew ? kSamplesAfterGrowth : std::max(samples_left_ - 1, 0);
    last_bytes_ = active_bytes;
    peak_bytes_ = std::max(peak_bytes_, active_bytes);
    if (peak_bytes_ < kSmallBytes) return false;
    return samples_left_ > 0 || active_bytes >= peak_bytes_ / 2;
  }

 private:
  std::size_t last_bytes_ = 0;
  std::size_t peak_bytes_ = 0;
  int samples_left_ = 0;
};

}  // namespace coppice::process
