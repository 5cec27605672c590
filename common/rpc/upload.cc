#include "common/rpc/upload.h"

#include <algorithm>
#include <utility>

namespace coppice::rpc {
namespace {

constexpr std::size_t kStepBytesMin = 32U << 10;
constexpr Micros kSlowAfter = 500 * kMillisecond;
// A holder of the receiving pool is too slow if it needs more periods of kSlowAfter than this.
constexpr std::size_t kPeriodsLeftMax = 4;
// More than the initial window, which a sender of any pace may deliver at once.
constexpr std::size_t kFastStartBytes = 256U << 10;
// A holder that overstays must send this many times as much as others to avoid eviction.
constexpr std::uint64_t kOverstayPace = 32;
// Slow senders share one flow of the receiving pool, which lets the others pass. This is a
// multicast network, so no client has it.
constexpr io::Origin kSlowSenders{.high = UINT64_MAX, .low = 0, .port = 1};

// Limits on the steps of all uploads, as divisors of the budget. Up to the first, a request gets
// its whole size in one step, which saves round trips. Slow senders stop at the second. The
// last is only for those that bring their grant along when they leave the receiving pool.
constexpr std::size_t kWholeStepsPart = 16;
constexpr std::size_t kSlowStepsPart = 8;
constexpr std::size_t kStepsPart = 4;
constexpr std::size_t kSlowedStepsPart = 2;
// Likewise for delayed requests. One client's refusals leave memory for another's delays.
constexpr std::size_t kRefusedPart = 8;
constexpr std::size_t kDelayedPart = 4;

}  // namespace

Upload::Upload(io::Loop& loop, Budget* budget, Sender& sender, const Size& size)
    : loop_(loop),
      budget_(budget),
      sender_(sender),
      size_(size),
      granted_(budget == nullptr ? size.bytes : std::min(size.free, size.bytes)) {
  if (size.exact && granted_ < size.bytes) Extend(size.bytes, budget->limit() / kWholeStepsPart);
}

Upload::~Upload() {
  ReturnSteps();
  if (state_ == State::kDelayed) budget_->inbound().delayed_bytes -= kDelayedCopies * granted_;
}

void Upload::OnReceived(std::size_t bytes) {
  if (bytes / kPaceBytes > received_ / kPaceBytes) advanced_at_ = loop_.now();
  received_ = bytes;
  if (state_ != State::kStepping && state_ != State::kReserved) return;
  sending_for_ += loop_.now() - std::exchange(counted_at_, loop_.now());
  if (!slow()) fast_bytes_ = received_;
  if (state_ == State::kReserved && !queued_as_slow_) CheckPace();
  if (received_ < granted_ || granted_ == size_.bytes) return;
  if (state_ == State::kReserved) {
    granted_ = NextGrant();
  } else if (!Step()) {
    AwaitRest();
  }
}

bool Upload::slow() const {
  return sending_for_ >= kSlowAfter;
}

std::size_t Upload::NextGrant() const {
  const std::size_t step = std::max(kStepBytesMin, slow() ? received_ / 4 : received_);
  return std::clamp(received_ + step, granted_, size_.bytes);
}

// A slow holder would block the fast senders of its flow. Credit cannot be taken back, so it can
// leave the pool only if steps cover what it was granted.
void Upload::CheckPace() {
  const Micros elapsed = loop_.now() - measured_at_;
  if (elapsed < kSlowAfter) return;
  const std::size_t sent = received_ - std::min(received_, measured_bytes_);
  const std::size_t left = size_.bytes - std::min(size_.bytes, received_);
  measured_at_ = loop_.now();
  measured_bytes_ = received_;
  overstays_ = false;
  if (left <= kPeriodsLeftMax * sent / static_cast<std::size_t>(elapsed / kSlowAfter)) return;
  if (!TakeSteps(granted_, budget_->limit() / kSlowedStepsPart)) {
    overstays_ = fast_bytes_ >= kFastStartBytes;
    return;
  }
  receiving_.reset();
  state_ = State::kStepping;
}

bool Upload::Step() {
  return Extend(NextGrant(), budget_->limit() / (slow() ? kSlowStepsPart : kStepsPart));
}

bool Upload::Extend(std::size_t granted, std::size_t total_max) {
  if (!TakeSteps(granted - granted_, total_max)) return false;
  granted_ = granted;
  return true;
}

bool Upload::TakeSteps(std::size_t bytes, std::size_t total_max) {
  std::atomic<std::size_t>& total = budget_->inbound().step_bytes;
  if (total.fetch_add(bytes) + bytes > total_max) {
    total -= bytes;
    return false;
  }
  step_bytes_ += bytes;
  return true;
}

void Upload::ReturnSteps() {
  if (step_bytes_ > 0) budget_->inbound().step_bytes -= std::exchange(step_bytes_, 0);
}

void Upload::AwaitRest() {
  queued_as_slow_ = slow();
  const io::Origin flow = queued_as_slow_ ? kSlowSenders : sender_.origin();
  receiving_ = std::make_unique<io::Reservation>(loop_, budget_, flow, Budget::Pool::kReceiving);
  const bool granted = receiving_->Acquire(
      size_.bytes, [this] { Resume(State::kReserved); }, [this] { RetryStep(); });
  Enter(granted ? State::kReserved : State::kAwaitsRest);
  receiving_->EvictIfStalled(
      [this]() -> std::optional<std::uint64_t> {
        if (state_ != State::kReserved) return std::nullopt;
        return sender_.received_bytes() / (overstays_ ? kOverstayPace : 1);
      },
      [this](const Status& status) { sender_.OnUploadStalled(status); });
}

// The pool's holders may be slow, while steps have become free. Leaving the queue forfeits a place
// in it, but only in return for progress.
void Upload::RetryStep() {
  if (!Step()) return;
  receiving_.reset();
  Resume(State::kStepping);
}

bool Upload::OnComplete(std::size_t bytes) {
  if (state_ == State::kAwaitsRest) receiving_.reset();
  if (receiving_ != nullptr) receiving_->Shrink(bytes);
  granted_ = bytes;
  bool granted = true;
  if (budget_ != nullptr && bytes > kExemptBytes) {
    working_ =
        std::make_unique<io::Reservation>(loop_, budget_, sender_.origin(), Budget::Pool::kWorking);
    granted = working_->Acquire(kCopies * bytes, [this] { Resume(State::kWorking); });
  }
  Enter(granted ? State::kWorking : State::kAwaitsWork);
  return granted;
}

bool Upload::MayDelay(bool refused) const {
  return working_ == nullptr || budget_->inbound().delayed_bytes <
                                    budget_->limit() / (refused ? kRefusedPart : kDelayedPart);
}

void Upload::OnDelayed() {
  if (state_ != State::kWorking || working_ == nullptr) return;
  budget_->inbound().delayed_bytes += kDelayedCopies * granted_;
  working_.reset();
  Enter(State::kDelayed);
}

void Upload::Enter(State state) {
  state_ = state;
  counted_at_ = advanced_at_ = loop_.now();
  if (state == State::kReserved) {
    granted_ = queued_as_slow_ ? size_.bytes : NextGrant();
    measured_at_ = loop_.now();
    measured_bytes_ = received_;
  }
  if (state == State::kWorking) receiving_.reset();
  if (state == State::kReserved || state == State::kWorking) ReturnSteps();
}

void Upload::Resume(State state) {
  Enter(state);
  sender_.OnUploadResumed();
}

}  // namespace coppice::rpc
