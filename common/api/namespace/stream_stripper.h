#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/namespace/key_layout.h"

namespace coppice::api {

// StreamStripper removes a namespace from the keys of a response that arrives in parts. gRPC sends
// a message's size before its bytes, so the result keeps the size: a filler takes the place of what
// is removed, and protobuf's parsers drop it (ADR 0062). It holds at most a field's head and the
// prefix between parts. Pure. Thread: one.
class StreamStripper {
 public:
  // `prefix` is not empty, and outlives this.
  StreamStripper(std::string_view prefix, const KeyLayout& layout)
      : prefix_(prefix), levels_{{&layout, UINT64_MAX}} {}

  // Appends what the next part becomes. Returns false if the response is malformed.
  bool Append(std::string_view part, std::string& out);
  // Whether the parts so far end with a field.
  bool complete() const { return held_.empty() && left_ == 0; }

 private:
  struct Level {
    const KeyLayout* layout;
    std::uint64_t end;  // offset in the response
  };
  struct Head;

  std::size_t BeginField(std::string_view data, std::string& out);
  std::size_t BeginKey(const Head& head, KeyLayout::Kind kind, std::string_view data,
                       std::string& out);

  const std::string_view prefix_;
  std::vector<Level> levels_;  // the messages that enclose offset_
  std::uint64_t offset_ = 0;   // of the first byte that has not been converted
  std::uint64_t left_ = 0;     // of the current field's value
  bool blanks_ = false;        // that value becomes zeros
  std::string held_;           // the start of a field that needs more bytes
};

}  // namespace coppice::api
