#include "common/node/snapshot/source_race.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::node {
namespace {

constexpr std::size_t kRunnersMax = 64;
constexpr std::size_t kFailuresNamedMax = 8;

}  // namespace

void SourceRace::Reset(const std::vector<api::Url>& sources, SnapshotRoom room,
                       StateQuestion::Files files) {
  question_ = {.from = "",
               .skip = 0,
               .index_bytes_max = room.index_bytes,
               .disk_bytes_max = room.disk_bytes,
               .files = std::move(files)};
  Retry(sources);
}

void SourceRace::Suspend() {
  for (; !runners_.empty(); runners_.pop_back()) waiting_.push_front(runners_.back().link->url());
  next_deadline_ = kNever;
}

void SourceRace::Retry(const std::vector<api::Url>& sources) {
  waiting_.assign(sources.begin(), sources.end());
  runners_.clear();
  next_deadline_ = kNever;
  failures_.clear();
  failed_ = 0;
}

std::unique_ptr<SourceLink> SourceRace::Step(Time now) {
  next_deadline_ = kNever;
  DropFailed(now);
  if (auto winner = TakeWinner(now)) return winner;
  next_deadline_ = Advance(now);
  for (const Runner& runner : runners_) {
    next_deadline_ = std::min(next_deadline_, runner.since + runner.link->Patience());
  }
  return nullptr;
}

void SourceRace::DropFailed(Time now) {
  std::erase_if(runners_, [&](const Runner& runner) {
    const SourceLink& link = *runner.link;
    if (!link.failure().ok()) {
      NoteFailure(link.url(), MessageOf(link.failure()));
      return true;
    }
    if (link.answered() || now < runner.since + link.Patience()) return false;
    if (link.up() && link.asked() == 0) {
      waiting_.push_front(link.url());  // its turn has not come
    } else {
      NoteFailure(link.url(), "it does not answer");
    }
    return true;
  });
}

std::unique_ptr<SourceLink> SourceRace::TakeWinner(Time now) {
  const auto found = std::find_if(runners_.begin(), runners_.end(),
                                  [](const Runner& runner) { return runner.link->answered(); });
  if (found == runners_.end()) return nullptr;
  std::unique_ptr<SourceLink> winner = std::move(found->link);
  runners_.erase(found);
  std::ptrdiff_t ahead = 0;
  for (const Runner& loser : runners_) {
    const bool owes = !loser.link->up() || loser.link->asked() > 0;
    const bool silent = owes && now >= loser.since + kHeadStart;
    waiting_.insert(silent ? waiting_.end() : waiting_.begin() + ahead++, loser.link->url());
  }
  runners_.clear();
  return winner;
}

// Asks or dials the next sources, unless one has its head start. Returns when to look again.
Time SourceRace::Advance(Time now) {
  for (const Runner& runner : runners_) {
    const Time until = runner.since + kHeadStart;
    if (runner.link->asked() > 0 && now < until) return until;
  }
  for (Runner& runner : runners_) {
    if (runner.link->asked() > 0) continue;
    if (runner.link->up()) {
      runner.link->Ask(now, question_);
      runner.since = now;
    }
    if (now < runner.since + kHeadStart) return runner.since + kHeadStart;
  }
  const std::size_t silent = runners_.size();
  const std::size_t joining = std::min({silent + 1, kRunnersMax - silent, waiting_.size()});
  for (std::size_t i = 0; i < joining; ++i) {
    runners_.push_back(
        {std::make_unique<SourceLink>(turns_, transport_, waiting_.front(), Rng(rng_.Next())),
         now});
    waiting_.pop_front();
  }
  return joining == 0 ? kNever : now + kHeadStart;
}

void SourceRace::NoteFailure(const api::Url& url, std::string_view cause) {
  if (++failed_ > kFailuresNamedMax) return;
  failures_ +=
      fmt::format("{}{}: {}", failures_.empty() ? "" : "; ", url.Address().ToString(), cause);
}

std::string SourceRace::TakeFailures() {
  if (failed_ > kFailuresNamedMax) {
    failures_ += fmt::format("; and {} more", failed_ - kFailuresNamedMax);
  }
  failed_ = 0;
  return std::exchange(failures_, {});
}

}  // namespace coppice::node
