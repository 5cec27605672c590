#include "common/rpc/upload.h"

#include <algorithm>
#include <utility>

namespace coppice::rpc {
namespace {

constexpr std::size_t kStepBytesMin = 32U << 10;
constexpr Micros kSlowAfter = 500 * kMillisecond;
// Slow senders share one flow of the receiving pool, which lets the others pass. This is a
// multicast network, so no client has it.
constexpr io::Origin kSlowSenders{.high = UINT64_MAX, .low = 0, .port = 1};

// Limits on the steps of all uploads, as divisors of the budget. Up to the first, a request gets
// its whole size in one step, which saves round trips. Slow senders stop at the second.
constexpr std::size_t kWholeStepsPart = 16;
constexpr std::size_t kSlowStepsPart = 8;
constexpr std::size_t kStepsPart = 4;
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
  if (size.exact && granted_ < size.bytes) TakeSteps(size.bytes, budget->limit() / kWholeStepsPart);
}

Upload::~Upload() {
  ReturnSteps();
  if (state_ == State::kDelayed) budget_->inbound().delayed_bytes -= kDelayedCopies * granted_;
}

void Upload::OnReceived(std::size_t bytes) {
  if (bytes / kPaceBytes > received_ / kPaceBytes) advanced_at_ = loop_.now();
  received_ = bytes;
  if (state_ != State::kStepping || received_ < granted_ || granted_ == size_.bytes) return;
  sending_for_ += loop_.now() - std::exchange(counted_at_, loop_.now());
  if (!Step()) AwaitRest();
}

bool Upload::Step() {
  const bool slow = sending_for_ >= kSlowAfter;
  const std::size_t step = std::max(kStepBytesMin, slow ? received_ / 4 : received_);
  return TakeSteps(std::clamp(received_ + step, granted_, size_.bytes),
                   budget_->limit() / (slow ? kSlowStepsPart : kStepsPart));
}

bool Upload::TakeSteps(std::size_t granted, std::size_t total_max) {
  std::atomic<std::size_t>& total = budget_->inbound().step_bytes;
  const std::size_t more = granted - granted_;
  if (total.fetch_add(more) + more > total_max) {
    total -= more;
    return false;
  }
  step_bytes_ += more;
  granted_ = granted;
  return true;
}

void Upload::ReturnSteps() {
  if (step_bytes_ > 0) budget_->inbound().step_bytes -= std::exchange(step_bytes_, 0);
}

void Upload::AwaitRest() {
  const io::Origin flow = sending_for_ >= kSlowAfter ? kSlowSenders : sender_.origin();
  receiving_ = std::make_unique<io::Reservation>(loop_, budget_, flow, Budget::Pool::kReceiving);
  const bool granted = receiving_->Acquire(
      size_.bytes, [this] { Resume(State::kReserved); }, [this] { RetryStep(); });
  Enter(granted ? State::kReserved : State::kAwaitsRest);
  receiving_->EvictIfStalled(
      [this] {
        return state_ == State::kReserved ? std::optional(sender_.received_bytes()) : std::nullopt;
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
  if (state == State::kReserved) granted_ = size_.bytes;
  if (state == State::kWorking) receiving_.reset();
  if (state == State::kReserved || state == State::kWorking) ReturnSteps();
}

void Upload::Resume(State state) {
  Enter(state);
  sender_.OnUploadResumed();
}

}  // namespace coppice::rpc
