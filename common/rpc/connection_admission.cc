#include "common/rpc/connection_admission.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kUnsentBytesMax = 16U << 20;
constexpr std::size_t kUnsentLargeBytesMax = 2U << 20;
constexpr int kPlainTurnCost = 16;
constexpr std::uint64_t kOvertakesMax = 256;

}  // namespace

void ConnectionAdmission::SetUpload(Entry& entry, const UploadUsage& now) {
  const UploadUsage before = std::exchange(entry.upload, now);
  uploads_.small += now.small - before.small;
  uploads_.large += now.large - before.large;
  uploads_.covered += now.covered - before.covered;
  uploads_.blocked += now.blocked - before.blocked;
  if (any_waits()) wake_();
}

// More responses at a time would not reach the client sooner. A large one waits earlier, but only
// for other large ones: a watch that is not read must not hold it back.
bool ConnectionAdmission::MayQueue(const Entry& entry, std::size_t bytes) const {
  if (bytes > kLargeResponse && responses_.large - entry.response.large > kUnsentLargeBytesMax) {
    return false;
  }
  const std::size_t others = responses_.unsent - entry.response.unsent;
  return others + bytes <= kUnsentBytesMax || others <= kUnsentBytesMax / 2;
}

void ConnectionAdmission::Wait(Entry& entry, Want want, std::size_t bytes) {
  StopWaiting(entry);
  entry.want = want;
  entry.wanted = bytes;
  WaitList& list = want == Want::kDrained ? muted_ : want == Want::kUpload ? uploading_ : queued_;
  if (list.calls.empty()) list.served_at = turns_;
  list.calls.PushBack(entry);
  if (waiters_++ == 0) account_->SetOnLess(wake_);
  wake_();
}

void ConnectionAdmission::Unlist(Entry& entry) {
  CallList<WaitingCalls>::Remove(entry);
  entry.want = Want::kNothing;
  if (--waiters_ == 0) account_->SetOnLess(nullptr);
}

bool ConnectionAdmission::IsOverdue(const WaitList& list) const {
  return turns_ - list.served_at >= kOvertakesMax;
}

bool ConnectionAdmission::MayServe(WaitList& list) {
  if (list.calls.empty()) return false;
  const Entry& entry = list.front();
  // Small calls could keep the account half full for ever, so an overdue call counts as one.
  if (!Fits(entry, IsOverdue(list) ? 0 : entry.wanted)) return false;
  // Requests that share the wire all finish late, so only a few arrive at a time.
  const std::size_t arriving_max = account_->max() / 16;
  if (entry.want == Want::kUpload) return uploads_.blocked == 0 && uploads_.large <= arriving_max;
  if (entry.want == Want::kWindow) return uploads_.small <= arriving_max;
  return MayQueue(entry, entry.wanted);
}

ConnectionAdmission::Entry* ConnectionAdmission::Next(Round& round) {
  // Responses go first, because the requests may be waiting for them to end.
  if (round.drains_left > 0 && !muted_.calls.empty() && MaySend(muted_.front())) {
    --round.drains_left;
    return &muted_.front();
  }
  if (round.turns_left <= 0) return nullptr;
  WaitList* lists[] = {&queued_, &uploading_};
  if (IsOverdue(uploading_)) std::swap(lists[0], lists[1]);
  for (WaitList* const list : lists) {
    if (!MayServe(*list)) continue;
    list->served_at = ++turns_;
    round.turns_left -= list->front().want == Want::kPlainTurn ? kPlainTurnCost : 1;
    return &list->front();
  }
  return nullptr;
}

}  // namespace coppice::rpc
