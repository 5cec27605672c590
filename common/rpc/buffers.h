#pragma once

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

namespace coppice::rpc {

// BufferPool lends buffers to calls while they have bytes to hold, so that an idle call holds none
// and a busy one allocates nothing. Thread: its loop's.
class BufferPool {
 public:
  static constexpr std::size_t kCapacityMin = 512;
  static constexpr std::size_t kCapacityMax = 16U << 10;  // of a buffer that is kept

  struct Buffer {
    std::unique_ptr<char[]> bytes;
    std::size_t capacity = 0;
  };

  BufferPool() { free_.reserve(kKeptMax); }
  // Returns a buffer without capacity if none is free.
  Buffer Take() {
    if (free_.empty()) return {};
    Buffer buffer = std::move(free_.back());
    free_.pop_back();
    return buffer;
  }
  void Give(Buffer buffer) {
    if (buffer.capacity <= kCapacityMax && free_.size() < kKeptMax)
      free_.push_back(std::move(buffer));
  }

 private:
  static constexpr std::size_t kKeptMax = 1024;

  std::vector<Buffer> free_;
};

// ByteQueue holds bytes in order and in one piece. It returns its buffer to the pool when it
// becomes empty. A queue that was moved from may only be assigned to or destroyed.
class ByteQueue {
 public:
  std::size_t size() const { return size_; }
  const char* data() const { return size_ == 0 ? "" : buffer_.bytes.get() + head_; }
  std::size_t capacity() const { return buffer_.capacity; }

  void Append(std::string_view bytes, BufferPool& pool) {
    if (bytes.empty()) return;
    if (capacity() == 0) buffer_ = pool.Take();
    if (head_ + size_ + bytes.size() > capacity()) [[unlikely]] {
      const std::size_t doubled = std::min(2 * capacity(), BufferPool::kCapacityMax);
      Reallocate(std::max({size_ + bytes.size(), 2 * size_, doubled}));
    }
    char* const end = buffer_.bytes.get() + head_ + size_;
    size_ += bytes.size();
    std::memcpy(end, bytes.data(), bytes.size());
  }
  // Grows the capacity to exactly `bytes`, unless the buffer is large enough.
  void Reserve(std::size_t bytes, BufferPool& pool) {
    if (capacity() == 0) buffer_ = pool.Take();
    if (bytes > capacity()) Reallocate(bytes);
  }
  void Consume(std::size_t count, BufferPool& pool) {
    if (count == size_) return Clear(pool);
    head_ += count;
    size_ -= count;
    Shrink();
  }
  void Truncate(std::size_t left) {
    size_ = std::min(size_, left);
    Shrink();
  }
  void Clear(BufferPool& pool) {
    if (capacity() == 0) return;
    head_ = size_ = 0;
    pool.Give(std::exchange(buffer_, {}));
  }

 private:
  static constexpr std::size_t kShrinkFrom = 64U << 10;

  // A client that takes all but the end of a large answer leaves us no more than that end.
  void Shrink() {
    if (capacity() >= kShrinkFrom && size_ <= capacity() / 4) Reallocate(size_);
  }
  [[gnu::noinline]] void Reallocate(std::size_t capacity) {
    capacity = std::max(capacity, BufferPool::kCapacityMin);
    auto bytes = std::make_unique_for_overwrite<char[]>(capacity);
    std::memcpy(bytes.get(), data(), size_);
    buffer_ = {std::move(bytes), capacity};
    head_ = 0;
  }

  BufferPool::Buffer buffer_;
  std::size_t head_ = 0;
  std::size_t size_ = 0;
};

}  // namespace coppice::rpc
