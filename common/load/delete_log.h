#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::load {

// DeleteLog words the log lines about large deletes, and limits their rate. Beyond kLinesPerSecond
// it passes only a delete twice as large as any in that second, so that routine ones cannot hide
// a disaster. Pure. Thread: one.
class DeleteLog {
 public:
  static constexpr std::uint64_t kKeysMin = 100;  // of a large delete
  static constexpr int kLinesPerSecond = 5;

  // Returns the line to write, if any.
  std::optional<std::string> Add(Time now, Revision revision, std::uint64_t keys,
                                 std::string_view details);

 private:
  Time second_end_ = 0;
  int lines_ = 0;
  std::uint64_t largest_ = 0;
  std::uint64_t omitted_ = 0;
};

}  // namespace coppice::load
