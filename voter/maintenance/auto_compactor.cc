#include "voter/maintenance/auto_compactor.h"

#include <algorithm>

#include "common/api/duration.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/stray_text.h"

namespace coppice::voter {
namespace {

constexpr Micros kHour = 3600 * kSecond;
constexpr Micros kRevisionsEvery = 300 * kSecond;
constexpr int kLooks = 10;  // in a period, or in an hour if that is shorter

}  // namespace

std::optional<mvcc::Command> AutoCompactor::Step(Time now, bool leads, Revision revision) {
  if (now < NextDeadline() || NextDeadline() == kNever) return std::nullopt;
  const std::optional<Revision> due = Due(now, revision);
  if (!leads || !due || *due <= std::max<Revision>(done_, 1)) return std::nullopt;
  done_ = *due;
  done_at_ = now;
  began_ = true;
  COPPICE_LOG(kInfo, "automatic compaction at revision {}", done_);
  return mvcc::Command(mvcc::CompactOp{done_});
}

std::optional<Revision> AutoCompactor::Due(Time now, Revision revision) {
  if (next_ == 0) done_at_ = now;
  if (options_.period == 0) {
    next_ = now + kRevisionsEvery;
    return revision - options_.revisions_kept;
  }
  const Micros look = std::min(options_.period, kHour) / kLooks;
  next_ = now + look;
  std::optional<Revision> due;
  const Micros pause = began_ ? std::min(options_.period, kHour) : options_.period;
  if (!newest_.empty() && now - done_at_ >= pause) due = newest_.front();
  newest_.push_back(revision);
  if (newest_.size() > static_cast<std::size_t>(options_.period / look)) newest_.pop_front();
  return due;
}

StatusOr<AutoCompactor::Options> ParseAutoCompaction(const std::string& mode,
                                                     const std::string& retention) {
  AutoCompactor::Options options;
  std::int64_t number = 0;
  const bool is_number = ParseWhole(retention, 10, number) && number >= 0;
  if (mode == "revision" && is_number) {
    options.revisions_kept = number;
  } else if (mode == "periodic" && is_number && number < 1'000'000) {
    options.period = number * kHour;
  } else if (mode != "periodic" || !api::ParseDuration(retention, options.period)) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--auto-compaction-retention: \"" + retention + "\" is no " +
                          (mode == "periodic" ? "number of hours, nor a duration such as 30m"
                                              : "number of revisions") +
                          StrayCharactersHint("it", retention));
  }
  return options;
}

}  // namespace coppice::voter
