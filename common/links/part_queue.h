#pragma once

#include <cstddef>
#include <deque>
#include <string>
#include <string_view>

namespace coppice::links {

// PartQueue holds the bytes of a reply that have arrived and were not taken yet. It keeps them in
// separate buffers, which change owner without being copied. Thread: its owner's.
class PartQueue {
 public:
  std::size_t size() const { return size_; }
  std::string_view front() const { return parts_.empty() ? std::string_view() : parts_.front(); }

  void Push(std::string_view bytes) {
    if (bytes.empty()) return;
    size_ += bytes.size();
    if (parts_.empty() || parts_.back().size() + bytes.size() > kMergedBytesMax) {
      parts_.emplace_back();
    }
    parts_.back().append(bytes);
  }

  // Appends the oldest buffer to `out` and returns its size. The queue must not be empty.
  std::size_t Pop(std::string& out) {
    const std::size_t taken = parts_.front().size();
    if (out.empty() && out.capacity() < taken) {
      out.swap(parts_.front());
    } else {
      out.append(parts_.front());
    }
    parts_.pop_front();
    size_ -= taken;
    return taken;
  }

 private:
  static constexpr std::size_t kMergedBytesMax = 16U << 10;

  std::deque<std::string> parts_;
  std::size_t size_ = 0;
};

}  // namespace coppice::links
