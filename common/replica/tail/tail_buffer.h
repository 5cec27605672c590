#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <utility>

#include "common/base/ids.h"

namespace coppice::replica {

// TailBuffer counts the entries that a TailSink has received but not applied, and the credit that
// it owes its upstream. Pure.
class TailBuffer {
 public:
  explicit TailBuffer(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // Credit cannot be taken back, so a smaller buffer withholds the next.
  void Resize(std::size_t bytes_max) {
    if (bytes_max > bytes_max_) owed_ += bytes_max - bytes_max_;
    if (bytes_max < bytes_max_) withheld_ += bytes_max_ - bytes_max;
    bytes_max_ = bytes_max;
  }
  // Returns the credit with which a new subscription starts.
  std::size_t Subscribe() {
    owed_ = 0;
    withheld_ = bytes_ - std::min(bytes_, bytes_max_);
    return bytes_max_ - std::min(bytes_, bytes_max_);
  }
  void Received(Index index, std::size_t bytes) {
    entries_.push_back({index, bytes});
    bytes_ += bytes;
  }
  void Skipped(std::size_t bytes) { owed_ += bytes; }
  void Applied(Index index) {
    for (; !entries_.empty() && entries_.front().index <= index; entries_.pop_front()) {
      bytes_ -= entries_.front().bytes;
      owed_ += entries_.front().bytes;
    }
  }
  void Clear() {
    entries_.clear();
    bytes_ = withheld_ = 0;
  }
  // Returns 0 until a quarter of the buffer is owed, so that not every batch costs a frame.
  std::uint32_t TakeCredit() {
    if (owed_ < withheld_ + bytes_max_ / 4) return 0;
    owed_ -= std::exchange(withheld_, 0);
    const auto credit = std::min<std::size_t>(owed_, std::numeric_limits<std::uint32_t>::max());
    owed_ -= credit;
    return static_cast<std::uint32_t>(credit);
  }

  std::size_t bytes() const { return bytes_; }

 private:
  struct Buffered {
    Index index;
    std::size_t bytes = 0;
  };

  std::size_t bytes_max_;
  std::deque<Buffered> entries_;
  std::size_t bytes_ = 0;
  std::size_t owed_ = 0;
  std::size_t withheld_ = 0;  // of what is or will be owed
};

}  // namespace coppice::replica
