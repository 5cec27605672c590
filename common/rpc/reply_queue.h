#pragma once

#include <algorithm>
#include <cstddef>
#include <list>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/rpc/buffers.h"
#include "common/rpc/insertions.h"

namespace coppice::rpc {

// ReplyQueue holds the unsent bytes of a call, in order. Small writes share a pooled buffer. Large
// parts stay in the buffers that they came in, so they are copied at most into their frames.
// Thread: its loop's.
class ReplyQueue {
 public:
  std::size_t size() const { return front_.size() + parts_bytes_; }

  void Append(std::string_view bytes, BufferPool& pool) {
    if (parts_.empty()) return front_.Append(bytes, pool);
    if (bytes.empty()) return;
    if (parts_.back()->size() >= kAdoptedBytesMin || parts_.back().use_count() > 1) {
      parts_.push_back(std::make_shared<std::string>());
    }
    parts_.back()->append(bytes);
    parts_bytes_ += bytes.size();
  }

  // A buffer that is mostly empty is copied, because only its size is charged to the client.
  void Adopt(std::string&& part, BufferPool& pool) {
    if (part.size() < std::max(kAdoptedBytesMin, part.capacity() / 2)) return Append(part, pool);
    parts_bytes_ += part.size();
    parts_.push_back(std::make_shared<std::string>(std::move(part)));
  }

  // Appends the first `count` bytes to `out` and removes them. `count` is at most size().
  // Large pieces go to `insertions` instead, unless that is null.
  void MoveTo(std::string& out, std::size_t count, BufferPool& pool,
              Insertions* insertions = nullptr) {
    const std::size_t from_front = std::min(count, front_.size());
    out.append(front_.data(), from_front);
    front_.Consume(from_front, pool);
    for (count -= from_front; count > 0;) {
      const std::string_view piece = std::string_view(*parts_.front()).substr(taken_, count);
      const std::size_t size = piece.size();
      if (insertions != nullptr && size >= kInsertedBytesMin) {
        insertions->Add(out.size(), parts_.front(), piece);
      } else {
        out.append(piece);
      }
      count -= size;
      parts_bytes_ -= size;
      taken_ += size;
      if (taken_ < parts_.front()->size()) continue;
      parts_.pop_front();
      taken_ = 0;
    }
  }

  // Keeps at most the first `left` bytes.
  void Truncate(std::size_t left) {
    front_.Truncate(left);
    while (size() > left) {
      std::string& last = *parts_.back();
      const std::size_t unsent = last.size() - (parts_.size() == 1 ? taken_ : 0);
      const std::size_t cut = std::min(unsent, size() - left);
      parts_bytes_ -= cut;
      if (cut < unsent) return last.resize(last.size() - cut);
      parts_.pop_back();
    }
    if (parts_.empty()) taken_ = 0;
  }

  void Clear(BufferPool& pool) {
    front_.Clear(pool);
    parts_.clear();
    parts_bytes_ = taken_ = 0;
  }

 private:
  static constexpr std::size_t kAdoptedBytesMin = 16U << 10;
  static constexpr std::size_t kInsertedBytesMin = 4U << 10;

  ByteQueue front_;
  std::list<std::shared_ptr<std::string>> parts_;  // follow front_; each has unsent bytes
  std::size_t parts_bytes_ = 0;                    // unsent
  std::size_t taken_ = 0;                          // of the first part
};

}  // namespace coppice::rpc
