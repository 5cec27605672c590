#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/budget.h"

namespace coppice {

// SharedBytes is a slice of an immutable, reference-counted buffer. The buffer is charged to the
// budget once, until its last slice is gone. Charging never fails, so a producer checks for room
// before it makes the bytes. Thread: as std::shared_ptr; copies may be used on any thread.
class SharedBytes {
 public:
  SharedBytes() = default;
  // `budget` outlives every slice; null in a process without a limit.
  SharedBytes(std::string bytes, Budget* budget) {
    auto buffer = std::make_shared<const Buffer>(std::move(bytes), budget);
    view_ = buffer->bytes;
    buffer_ = std::move(buffer);
  }
  // For bytes inside an object that charges itself to the budget.
  SharedBytes(std::shared_ptr<const void> owner, std::string_view bytes)
      : buffer_(std::move(owner)), view_(bytes) {}

  std::string_view view() const { return view_; }
  std::size_t size() const { return view_.size(); }
  bool empty() const { return view_.empty(); }

  // `offset` is at most size().
  SharedBytes Slice(std::size_t offset, std::size_t count = std::string_view::npos) const {
    SharedBytes slice = *this;
    slice.view_ = view_.substr(offset, count);
    return slice;
  }
  void RemovePrefix(std::size_t count) { view_.remove_prefix(count); }

 private:
  struct Buffer {
    Buffer(std::string the_bytes, Budget* the_budget)
        : bytes(std::move(the_bytes)), budget(the_budget) {
      if (budget != nullptr) budget->Add(bytes.capacity());
    }
    ~Buffer() {
      if (budget != nullptr) budget->Return(bytes.capacity());
    }
    Buffer(const Buffer&) = delete;
    Buffer& operator=(const Buffer&) = delete;

    const std::string bytes;
    Budget* const budget;
  };

  std::shared_ptr<const void> buffer_;
  std::string_view view_;
};

}  // namespace coppice
