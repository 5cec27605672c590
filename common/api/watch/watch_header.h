#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/api/high_water_marks.h"
#include "common/base/coding.h"
#include "common/base/ids.h"

namespace coppice::api {

// The ResponseHeader of watch responses, encoded once for all streams of a loop while revision and
// term stay the same. Each revision that it encodes raises the process's marks.
class WatchHeader {
 public:
  // `marks` outlives this; null: it keeps its own.
  WatchHeader(std::uint64_t cluster_id, std::uint64_t member_id, HighWaterMarks* marks = nullptr)
      : cluster_id_(cluster_id),
        member_id_(member_id),
        marks_(marks != nullptr ? *marks : own_marks_) {}
  HighWaterMarks& marks() { return marks_; }
  void SetTerm(std::uint64_t term);
  // From now on each header has the current value of `term`, which outlives this.
  void FollowTerm(const std::atomic<std::uint64_t>& term) { followed_ = &term; }
  // The framed header field. Valid until the next call.
  std::string_view Encode(Revision revision);

 private:
  const std::uint64_t cluster_id_;
  const std::uint64_t member_id_;
  HighWaterMarks own_marks_;
  HighWaterMarks& marks_;
  const std::atomic<std::uint64_t>* followed_ = nullptr;
  std::uint64_t term_ = 0;
  Revision revision_ = -1;
  std::string bytes_;
};

// The field watch_id of a response; nothing if it is 0.
class WatchIdField {
 public:
  explicit WatchIdField(std::int64_t id) {
    if (id == 0) return;
    bytes_[0] = static_cast<char>(WireTag(kField, WireType::kVarint));
    end_ = WriteVarint(bytes_.data() + 1, static_cast<std::uint64_t>(id));
  }
  WatchIdField(const WatchIdField&) = delete;
  WatchIdField& operator=(const WatchIdField&) = delete;
  std::string_view bytes() const {
    return {bytes_.data(), static_cast<std::size_t>(end_ - bytes_.data())};
  }

 private:
  static constexpr std::uint32_t kField = 2;

  std::array<char, 1 + kVarintSizeMax> bytes_{};
  const char* end_ = bytes_.data();
};

}  // namespace coppice::api
