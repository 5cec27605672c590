#include "common/node/core/join_progress.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "common/base/memory_plan.h"
#include "common/ui/problems.h"

namespace coppice::node {
namespace {

using JoinPhase = SnapshotProgress::Phase;

constexpr Micros kJoinSampleInterval = 500 * kMillisecond;
constexpr Micros kJoinStalledAfter = 5 * kSecond;

std::string DescribeAmount(const SnapshotProgress& progress) {
  const bool entries = progress.phase == JoinPhase::kReplaying;
  const auto with_unit = [entries](std::uint64_t count) {
    return entries ? fmt::format("{} entries", count) : FormatMiB(count);
  };
  if (progress.total == 0) return progress.done == 0 ? "" : ", " + with_unit(progress.done);
  const std::uint64_t total = std::max(progress.total, progress.done);
  return fmt::format(", {}% of {}", 100 * progress.done / total, with_unit(total));
}

}  // namespace

JoinProgress::Effects JoinProgress::Step(Time now, const SnapshotProgress& progress) {
  if (progress.phase == JoinPhase::kNone && last_.phase == JoinPhase::kNone) return {};
  if (progress.phase != last_.phase || progress.source != last_.source ||
      progress.done < last_.done || (last_.total == 0 && progress.total != 0)) {
    samples_.clear();
  }
  if (!samples_.empty() && now < samples_.back().at + kJoinSampleInterval) return {};
  last_ = progress;
  samples_.push_back(
      {now, progress.done, progress.total - std::min(progress.done, progress.total)});
  while (samples_.front().at + kWindow < now) samples_.pop_front();
  text_ = Describe();
  // The problem may quote another node.
  std::ranges::replace_if(
      text_, [](char c) { return c < ' ' || c > '~' || c == '\\'; }, '?');
  std::ranges::replace(text_, '"', '\'');
  // CatchUp logs why it finds no source. A replay may be refused before it has begun.
  const bool log = (progress.done > 0 || progress.phase == JoinPhase::kReceiving ||
                    progress.phase == JoinPhase::kIndexing) &&
                   now >= quiet_until_;
  if (log) quiet_until_ = now + kLogInterval;
  return {.changed = true, .log = log};
}

std::string JoinProgress::Describe() const {
  std::string text(ui::kJoiningPrefix);
  const std::string from = last_.source.empty() ? "" : " from " + last_.source;
  switch (last_.phase) {
    case JoinPhase::kNone:
      return "";
    case JoinPhase::kChoosingSource:
      text += "looking for a snapshot source";
      break;
    case JoinPhase::kReceiving:
      text += "receiving a snapshot" + from;
      break;
    case JoinPhase::kIndexing:
      text += "indexing the snapshot" + from;
      break;
    case JoinPhase::kReplaying:
      text += "replaying the log" + from;
      break;
  }
  text += DescribeAmount(last_) + Estimate();
  return last_.problem.empty() ? text : text + "; " + last_.problem;
}

std::string JoinProgress::Estimate() const {
  const Sample& oldest = samples_.front();
  const Sample& newest = samples_.back();
  const Micros elapsed = newest.at - oldest.at;
  if (newest.left == 0) return "";
  if (newest.left >= oldest.left) {
    if (elapsed < kJoinStalledAfter || oldest.left == 0) return "";
    return newest.done == oldest.done ? ", not advancing" : ", not catching up";
  }
  const double windows =
      static_cast<double>(newest.left) / static_cast<double>(oldest.left - newest.left);
  const double seconds = std::ceil(windows * static_cast<double>(elapsed) / kSecond);
  if (seconds < 120) return fmt::format(", about {:.0f} s left", seconds);
  return fmt::format(", about {:.0f} min left", seconds / 60);
}

}  // namespace coppice::node
