#include "common/io/reservation.h"

#include <atomic>
#include <utility>

#include "common/base/log.h"

namespace coppice::io {
namespace {

// Checks are counted instead of time, so that a pause of this process evicts nobody.
constexpr Micros kStallCheckInterval = kSecond;
constexpr int kStalledChecksMax = 3;
// While its neighbors finish, a reader may only be short of CPU. And a proxy returns the credit of
// a slow client in large steps.
constexpr int kStalledChecksMaxInDoubt = 20;
constexpr std::uint64_t kProgressBytes = 4U << 10;  // more than keep-alives move
constexpr Micros kLogEvictionEvery = 10 * kSecond;
constexpr char kEvicted[] =
    "response aborted: the client stopped reading while other responses waited for memory; read "
    "faster, or raise --memory-limit";
constexpr char kRequestEvicted[] =
    "request aborted: the client stopped sending while other requests waited for memory; send "
    "faster, or raise --memory-limit";

std::atomic<Time> g_log_eviction_at{0};

// A forwarding node, an IPv6 /64 or an IPv4 /24.
std::uint64_t FlowNetworkOf(const Origin& client) {
  if (client.port == 0) return client.low;
  return client.high != 0 ? client.high : client.low >> 8;
}

}  // namespace

Reservation::Reservation(Loop& loop, Budget* budget, const Origin& client, Budget::Pool pool)
    : loop_(loop),
      budget_(budget),
      forwarded_(client.port == 0 && client.low != 0),
      request_(pool == Budget::Pool::kReceiving) {
  if (budget != nullptr) permit_.emplace(budget->pool(pool), FlowNetworkOf(client));
}

Reservation::~Reservation() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

bool Reservation::Acquire(std::size_t bytes, std::function<void()> on_granted,
                          std::function<void()> on_waiting) {
  if (!permit_) return true;
  auto callback = std::make_shared<std::function<void()>>(std::move(on_granted));
  const auto granted = [this, alive = std::weak_ptr(callback)] {
    if (!alive.expired()) (*std::exchange(on_granted_, nullptr))();
  };
  if (permit_->Acquire(bytes, [&loop = loop_, granted] { loop.Post(granted); })) return true;
  on_granted_ = std::move(callback);
  on_waiting_ = std::move(on_waiting);
  if (on_waiting_) ScheduleCheck();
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
  if (waiting() && on_waiting_) {
    ScheduleCheck();
    return on_waiting_();
  }
  if (!progress_) return;
  const std::optional<std::uint64_t> progress = progress_();
  // A sender that pauses blocks nobody while other requests of its flow finish.
  const bool harmless = request_ && permit_->completions() != completions_;
  if (harmless || !progress || !last_progress_ || *progress - *last_progress_ >= kProgressBytes) {
    last_progress_ = progress;
    stalled_checks_ = 0;
    completions_ = permit_->completions();
    return ScheduleCheck();
  }
  const bool in_doubt = forwarded_ || permit_->completions() != completions_;
  const int checks_max = in_doubt ? kStalledChecksMaxInDoubt : kStalledChecksMax;
  const std::size_t waiters =
      request_ ? budget_->pool(Budget::Pool::kReceiving).waiting() : budget_->waiting();
  if (++stalled_checks_ < checks_max || waiters == 0) return ScheduleCheck();
  const char* const reason = request_ ? kRequestEvicted : kEvicted;
  if (loop_.now() >= g_log_eviction_at.load()) {
    g_log_eviction_at.store(loop_.now() + kLogEvictionEvery);
    COPPICE_LOG(kWarn, "{}", reason);
  }
  permit_->MarkRevoked();
  const auto evict = std::move(evict_);
  evict(MakeStatus(StatusCode::kUnavailable, reason));
}

}  // namespace coppice::io
