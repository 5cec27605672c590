#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/archive/target.h"

namespace coppice::learner {

// Audit tracks the objects that the archive's last moment needs, and decides when to look for them
// in the target and what the result means. Each look covers the newest base, its parts, the new
// segments, and one page of the earlier ones since the base, in rotation. So its cost does not grow
// with the archive. Pure.
class Audit {
 public:
  static constexpr Micros kInterval = 30 * kSecond;
  // After a listing that failed, or that missed an object and may have been out of date.
  static constexpr Micros kRecheck = 3 * kSecond;
  // What a successful look has shown is trusted for so long.
  static constexpr Micros kTrustedFor = 55 * kSecond;
  static constexpr std::size_t kSegmentsMax = 1U << 16;  // that were not looked for
  static constexpr std::size_t kPageSegments = 1000;     // one response of S3
  static constexpr std::size_t kRotatedMax = 1U << 17;   // the newest; over a day of 1 s segments

  // Needs are the objects to look for.
  struct Needs {
    archive::Name base;
    std::vector<archive::Name> segments;  // ascending
    std::vector<archive::Name> page{};    // of earlier segments; ascending
  };

  // Forgets all objects. From now on, only those of this chain count.
  void Begin(std::string chain);
  void Based(const archive::Name& base);
  // Adds a segment that a listing has shown to the rotation. Call it in the order of the log.
  void Listed(const archive::Name& segment);
  // Returns false if too many segments have not been looked for.
  bool Shipped(const archive::Name& segment);

  // What to look for now, if anything. Report the result before the next call.
  std::optional<Needs> Due(Time now);
  void Found(const Needs& needs);
  // Returns true if the object is needed, and now counts as lost.
  bool Missed(Time now, const archive::Name& name);

  // When the last look began that found all objects; kNever if there was none.
  Time found_at() const { return found_at_; }

 private:
  std::string chain_;
  std::optional<archive::Name> base_;
  std::vector<archive::Name> segments_;  // the last that was found, and all later ones
  std::deque<archive::Name> rotated_;    // the earlier ones since the base that have entries
  // The rotation has yet to cover those before this index. It goes backwards, so it ends however
  // fast the log grows.
  Index page_end_;
  Needs needs_;     // of the last look
  Time began_ = 0;  // the last look
  Time due_ = 0;
  Time found_at_ = kNever;
  bool missed_ = false;  // by the last listing
};

// Returns one of the objects that a successful listing lacks, if any. If `has_file` is set and
// finds them all, nothing is listed. Blocks.
StatusOr<std::optional<archive::Name>> FindMissing(
    archive::Target& target, const Audit::Needs& needs,
    const std::function<bool(const archive::Name&)>& has_file);

}  // namespace coppice::learner
