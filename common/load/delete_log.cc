#include "common/load/delete_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::load {

std::optional<std::string> DeleteLog::Add(Time now, Revision revision, std::uint64_t keys,
                                          std::string_view details) {
  if (now >= second_end_) {
    second_end_ = now + kSecond;
    lines_ = 0;
    largest_ = 0;
  }
  if (++lines_ > kLinesPerSecond && keys / 2 < largest_) {
    ++omitted_;
    return std::nullopt;
  }
  largest_ = std::max(largest_, keys);
  std::string line =
      fmt::format("large delete: revision {} deleted {} keys: {}", revision, keys, details);
  if (omitted_ > 0)
    line += fmt::format("; {} earlier ones were not logged", std::exchange(omitted_, 0));
  return line;
}

}  // namespace coppice::load
