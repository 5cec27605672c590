#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc_types/stamp_entry.h"

// The stamps' rows in KvEngine::Family::kMeta (docs/internals/formats.md). Pure.
namespace coppice::mvcc {

constexpr std::string_view kStampHeadKey = "stamps/head";      // the newest time and the newest row
constexpr std::string_view kStampOpenKey = "stamps/open";      // a stamp entry with writes to come
constexpr std::string_view kStampDoubtsKey = "stamps/doubts";  // ClockDoubts
constexpr std::string_view kStampRowPrefix = "stamps/row/";
constexpr Revision kStampsPerRow = 32;
constexpr std::size_t kStampUserBytesMax = 256;  // a longer name is cut, and ends with "..."

constexpr std::int64_t StampRowOf(Revision revision) {
  return revision / kStampsPerRow;
}
std::string StampRowKey(std::int64_t row);

// Returns the name as a stamp keeps it.
std::string StampedUser(std::string_view user);

// Stamp says when a revision was written, and by whom.
struct Stamp {
  Revision revision = 0;
  Micros time = 0;  // 0: unknown
  bool clamped = false;
  std::string source{};
  std::string user{};  // empty while authentication is off
  bool operator==(const Stamp&) const = default;
};

// StampRow builds one row. Revisions must rise, and times must not fall.
class StampRow {
 public:
  // Continues a row that was stored. False if it is malformed.
  bool Load(std::string_view bytes);
  void Add(Revision revision, const StampTime& time, std::string_view source,
           std::string_view user);
  const std::string& bytes() const { return bytes_; }
  Revision last() const { return last_; }  // 0: the row is empty

 private:
  std::string bytes_;
  Revision last_ = 0;
  Micros time_ = 0;
};

// False if the row is malformed.
bool DecodeStampRow(std::string_view bytes, std::vector<Stamp>& out);

}  // namespace coppice::mvcc
