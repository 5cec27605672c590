#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string_view>

namespace coppice::process {

// LogQueue is a ring buffer of log lines. When it is full it drops the oldest, because the newest
// explain an exit. It allocates only in its constructor. Pure.
class LogQueue {
 public:
  explicit LogQueue(std::size_t capacity_bytes)
      : capacity_(capacity_bytes), ring_(new char[capacity_]), popped_(new char[capacity_]) {}

  // Returns how many lines were dropped. A line that could never fit is dropped itself.
  std::uint64_t Push(std::string_view line) {
    const std::size_t size = line.size();
    if (sizeof size + size > capacity_) return 1;
    const std::uint64_t dropped = Trim(capacity_ - sizeof size - size);
    Put({reinterpret_cast<const char*>(&size), sizeof size});
    Put(line);
    return dropped;
  }
  // Removes the oldest line, which must exist. The result is valid until the next Pop.
  std::string_view Pop() {
    const std::size_t size = TakeSize();
    Take(popped_.get(), size);
    return {popped_.get(), size};
  }
  // Drops the oldest lines until at most `bytes_max` are in use, and returns their number.
  std::uint64_t Trim(std::size_t bytes_max) {
    std::uint64_t dropped = 0;
    for (; end_ - begin_ > bytes_max; ++dropped) {
      const std::size_t size = TakeSize();
      begin_ += size;
    }
    return dropped;
  }

  // Positions in the stream of all bytes ever queued. The queue is empty if they are equal.
  std::uint64_t head() const { return begin_; }
  std::uint64_t tail() const { return end_; }

 private:
  void Put(std::string_view bytes) {
    const std::size_t at = end_ % capacity_;
    const std::size_t first = bytes.copy(ring_.get() + at, capacity_ - at);
    bytes.copy(ring_.get(), bytes.size() - first, first);
    end_ += bytes.size();
  }
  void Take(char* out, std::size_t size) {
    const std::size_t at = begin_ % capacity_;
    const std::size_t first = std::min(size, capacity_ - at);
    std::copy_n(ring_.get() + at, first, out);
    std::copy_n(ring_.get(), size - first, out + first);
    begin_ += size;
  }
  std::size_t TakeSize() {
    std::size_t size = 0;
    Take(reinterpret_cast<char*>(&size), sizeof size);
    return size;
  }

  const std::size_t capacity_;
  const std::unique_ptr<char[]> ring_;
  const std::unique_ptr<char[]> popped_;
  std::uint64_t begin_ = 0;
  std::uint64_t end_ = 0;
};

}  // namespace coppice::process
