#include "common/io/reservation.h"

#include <utility>

namespace coppice::io {
namespace {

// Checks are counted instead of time, so that a pause of this process evicts nobody.
constexpr Micros kStallCheckInterval = kSecond;
constexpr int kStalledChecksMax = 3;

}  // namespace

Reservation::Reservation(Loop& loop, Budget* budget, Budget::Pool pool)
    : loop_(loop), budget_(budget) {
  if (budget != nullptr) permit_.emplace(budget->pool(pool));
}

Reservation::~Reservation() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

bool Reservation::Acquire(std::size_t bytes, std::function<void()> on_granted) {
  if (!permit_) return true;
  auto callback = std::make_shared<std::function<void()>>(std::move(on_granted));
  const auto granted = [this, alive = std::weak_ptr(callback)] {
    if (!alive.expired()) (*std::exchange(on_granted_, nullptr))();
  };
  if (permit_->Acquire(bytes, [&loop = loop_, granted] { loop.Post(granted); })) return true;
  on_granted_ = std::move(callback);
  return false;
}

void Reservation::EvictIfStalled(Progress progress, std::function<void(const Status&)> evict) {
  progress_ = std::move(progress);
  evict_ = std::move(evict);
  if (budget_ != nullptr && timer_ == 0) ScheduleCheck();
}

void Reservation::ScheduleCheck() {
  timer_ = loop_.RunAt(loop_.now() + kStallCheckInterval, [this] { Check(); });
}

void Reservation::Check() {
  timer_ = 0;
  const std::optional<std::uint64_t> progress = progress_();
  stalled_checks_ = progress && progress == last_progress_ ? stalled_checks_ + 1 : 0;
  last_progress_ = progress;
  if (stalled_checks_ < kStalledChecksMax || budget_->waiting() == 0) return ScheduleCheck();
  const auto evict = std::move(evict_);
  evict(MakeStatus(StatusCode::kUnavailable,
                   "response aborted: the client read nothing for 3 s while other responses "
                   "waited for memory; read faster, or raise --memory-limit"));
}

}  // namespace coppice::io
