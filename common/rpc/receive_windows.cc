#include "common/rpc/receive_windows.h"

namespace coppice::rpc {
namespace {

constexpr std::uint64_t kSendingBytes = 16U << 10;  // a connection with less per tick is idle
constexpr std::size_t kWindowPerByteSent = 128;     // in this tick

}  // namespace

// Spare credit saves a new connection's first burst a round trip.
ReceiveWindows::ReceiveWindows(Budget* budget)
    : budget_(budget), usual_(Crowded() ? kCrowded : kStreamWindow), stream_(usual_) {
  if (budget_ == nullptr) return;
  const std::size_t total = budget_->limit() / 8;
  const std::size_t spare = total - std::min(total, budget_->inbound().idle_credit.load());
  connection_ = std::clamp<std::size_t>(spare / 2, kStreamWindow, kConnectionMax);
  if (!CountIdleCredit(connection_)) connection_ = kStreamWindow;
}

ReceiveWindows::~ReceiveWindows() {
  SetSending(false);
  CountIdleCredit(0);
}

bool ReceiveWindows::Tick(std::uint64_t received, std::size_t credit) {
  if (!Crowded()) usual_ = kStreamWindow;
  if (received - std::exchange(received_at_tick_, received) >= kSendingBytes) return false;
  SetSending(false);
  suspended_ = !CountIdleCredit(credit);
  return suspended_ && std::exchange(stream_, kThrottled) != kThrottled;
}

bool ReceiveWindows::AdjustStream(const Load& load, std::size_t credit, bool may_grow) {
  if (load.received - received_at_tick_ >= kSendingBytes) SetSending(true);
  const std::size_t share = FairShare();
  if (sending_ && credit <= share) suspended_ = false;
  const std::size_t backlog =
      load.queued - std::min(load.queued, load.open) + (Crowded() ? load.arriving : 0);
  const auto exceeds = [&](std::size_t divisor) {
    return load.queued > load.account_max / divisor || backlog > share / divisor;
  };
  const std::uint32_t before = stream_;
  if (exceeds(4)) stream_ = kThrottled;
  if (may_grow && !suspended_ && !load.uploads_wait && !exceeds(8)) stream_ = usual_;
  return stream_ != before;
}

std::size_t ReceiveWindows::Refill(const Load& load, std::size_t credit) {
  if (!NeedsCredit(credit)) return 0;
  if (budget_ != nullptr && load.received > 0) {
    const std::size_t demand =
        sending_ ? kWindowPerByteSent * std::max(kSendingBytes, load.received - received_at_tick_)
                 : kStreamWindow;
    connection_ = std::min({demand, FairShare(), kConnectionMax});
    if (credit <= connection_) CountIdleCredit(0);
  }
  const std::size_t target =
      std::clamp(credit + std::exchange(admitted_, 0), connection_, connection_ + load.arriving);
  if (stream_ != kThrottled) invited_ = load.queued + std::max(target, credit);
  return target - std::min(target, credit);
}

// Earlier senders keep their larger windows, so the sum can be several sixteenths.
std::size_t ReceiveWindows::FairShare() const {
  if (budget_ == nullptr) return SIZE_MAX;
  const std::size_t senders = budget_->inbound().senders + (sending_ ? 0 : 1);
  return std::max<std::size_t>(budget_->limit() / 16 / senders, kStreamWindow);
}

void ReceiveWindows::SetSending(bool sending) {
  if (budget_ == nullptr || std::exchange(sending_, sending) == sending) return;
  sending ? ++budget_->inbound().senders : --budget_->inbound().senders;
}

// Counts the credit beyond HTTP/2's default. Returns false, and changes nothing, if it is too much.
bool ReceiveWindows::CountIdleCredit(std::size_t credit) {
  const std::size_t now = credit - std::min<std::size_t>(credit, kStreamWindow);
  if (budget_ == nullptr || now == idle_credit_) return true;
  std::atomic<std::size_t>& total = budget_->inbound().idle_credit;
  if (now > idle_credit_ && total - idle_credit_ + now > budget_->limit() / 4) return false;
  total += now - std::exchange(idle_credit_, now);  // modulo 2^64
  return true;
}

}  // namespace coppice::rpc
