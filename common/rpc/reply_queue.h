#pragma once

#include <algorithm>
#include <cstddef>
#include <list>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/shared_bytes.h"
#include "common/rpc/buffers.h"
#include "common/rpc/insertions.h"

namespace coppice::rpc {

// ReplyQueue holds the unsent bytes of a call, in order. Small writes are copied into one pooled
// buffer, and large parts are held by reference. Thread: its loop's.
class ReplyQueue {
 public:
  std::size_t size() const { return copied_.size() + shared_bytes_; }
  std::size_t shared_bytes() const { return shared_bytes_; }

  void Append(std::string_view bytes, BufferPool& pool) { copied_.Append(bytes, pool); }
  void Append(const SharedBytes& part, BufferPool& pool) {
    if (part.size() < kSharedBytesMin) return Append(part.view(), pool);
    parts_.push_back({copied_.size() - std::exchange(before_last_, copied_.size()), part});
    shared_bytes_ += part.size();
  }

  // Appends the first `count` bytes to `out` and removes them. `count` is at most size().
  // Shared pieces go to `insertions` instead, unless that is null.
  void MoveTo(std::string& out, std::size_t count, BufferPool& pool,
              Insertions* insertions = nullptr) {
    while (count > 0 && !parts_.empty()) {
      Part& part = parts_.front();
      const std::size_t gap = std::min(count, part.gap);
      MoveCopied(out, gap, pool);
      part.gap -= gap;
      before_last_ -= gap;
      const std::size_t size = std::min(count - gap, part.bytes.size());
      if (insertions != nullptr && size >= kSharedBytesMin) {
        insertions->Add(out.size(), part.bytes.Slice(0, size));
      } else {
        out.append(part.bytes.view().substr(0, size));
      }
      part.bytes.RemovePrefix(size);
      shared_bytes_ -= size;
      count -= gap + size;
      if (part.bytes.empty()) parts_.pop_front();
    }
    MoveCopied(out, count, pool);
  }

  // Keeps at most the first `left` bytes, as a copy.
  void Truncate(std::size_t left, BufferPool& pool) {
    std::string kept;
    MoveTo(kept, std::min(left, size()), pool);
    Clear(pool);
    Append(kept, pool);
  }

  void Clear(BufferPool& pool) {
    copied_.Clear(pool);
    parts_.clear();
    shared_bytes_ = before_last_ = 0;
  }

 private:
  static constexpr std::size_t kSharedBytesMin = 1U << 10;

  struct Part {
    std::size_t gap;  // copied bytes between the previous part and this one
    SharedBytes bytes;
  };

  void MoveCopied(std::string& out, std::size_t count, BufferPool& pool) {
    out.append(copied_.data(), count);
    copied_.Consume(count, pool);
  }

  ByteQueue copied_;
  std::list<Part> parts_;
  std::size_t shared_bytes_ = 0;
  std::size_t before_last_ = 0;  // the sum of the gaps
};

}  // namespace coppice::rpc
