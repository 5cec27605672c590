#include "common/rpc/connection_admission.h"

#include <algorithm>

namespace coppice::rpc {
namespace {

constexpr std::size_t kUnsentBytesMax = 16U << 20;
constexpr std::size_t kUnsentLargeBytesMax = 2U << 20;
constexpr int kPlainTurnCost = 16;
constexpr std::uint64_t kOvertakesMax = 256;
// Calls stop buffering beyond their windows once this part of the account is stalled.
constexpr std::size_t kStalledBuffersPart = 4;

bool IsTurn(ConnectionAdmission::Want want) {
  return want == ConnectionAdmission::Want::kTurn || want == ConnectionAdmission::Want::kPlainTurn;
}

}  // namespace

void ConnectionAdmission::SetUpload(Entry& entry, const UploadUsage& now) {
  const UploadUsage before = std::exchange(entry.upload, now);
  uploads_.small += now.small - before.small;
  uploads_.large += now.large - before.large;
  uploads_.covered += now.covered - before.covered;
  uploads_.blocked += now.blocked - before.blocked;
  if (any_waits()) wake_();
}

void ConnectionAdmission::CountStalled(Entry& entry, bool streams) {
  // A response that waits for a pool is unsent, but holds nothing.
  const std::size_t bytes = std::min(entry.response.unsent, entry.response.held);
  stalled_[entry.streams ? 1 : 0] -= entry.stalled;
  entry.streams = streams;
  entry.stalled = bytes - std::min(bytes, entry.window);
  stalled_[streams ? 1 : 0] += entry.stalled;
}

// The limit bounds what is sent without asking first, such as the response to a write.
std::size_t ConnectionAdmission::ExcusedOfKind(const Entry& entry, std::size_t bytes) const {
  if (bytes > entry.window) return 0;
  return std::min(stalled(entry.streams) - entry.stalled, account_->max());
}

bool ConnectionAdmission::FitsBeside(const Entry& entry, std::size_t bytes,
                                     std::size_t others) const {
  std::size_t response = entry.want == Want::kNothing ? bytes : 0;
  if (IsTurn(entry.want)) response = entry.wanted;
  const std::size_t ignored =
      Excused(entry, response) + (entry.want == Want::kUpload ? 0 : uploads_.covered);
  const std::size_t max = account_->max();
  return others + bytes <= max + ignored || others <= max / 2 + ignored;
}

bool ConnectionAdmission::MaySend(const Entry& entry) const {
  return responses_.ready - entry.response.ready <= account_->max() + Excused(entry, 0);
}

bool ConnectionAdmission::NeedsWindow(const Entry& entry) const {
  return entry.window <= entry.response.ready &&
         stalled(entry.streams) - entry.stalled > account_->max() / kStalledBuffersPart;
}

// More responses at a time would not reach the client sooner. A large one waits earlier, but only
// for other large ones.
bool ConnectionAdmission::MayQueue(const Entry& entry, std::size_t bytes) const {
  if (bytes > kLargeResponse && responses_.large - entry.response.large >
                                    kUnsentLargeBytesMax + ExcusedOfKind(entry, bytes)) {
    return false;
  }
  const std::size_t others = responses_.unsent - entry.response.unsent;
  if (others + bytes <= kUnsentBytesMax) return true;
  const std::size_t excused = Excused(entry, bytes);
  return others + bytes <= kUnsentBytesMax + excused || others <= kUnsentBytesMax / 2 + excused;
}

ConnectionAdmission::WaitList& ConnectionAdmission::ListOf(const Entry& entry) {
  if (entry.want == Want::kDrained) return muted_[entry.streams ? 1 : 0];
  if (entry.want == Want::kUpload) return uploading_;
  if (entry.streams) return streaming_;
  return IsTurn(entry.want) && entry.wanted > entry.window ? stalling_ : queued_;
}

void ConnectionAdmission::Wait(Entry& entry, Want want, std::size_t bytes) {
  StopWaiting(entry);
  entry.want = want;
  entry.wanted = bytes;
  WaitList& list = ListOf(entry);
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
  for (WaitList& list : muted_) {
    if (round.drains_left <= 0 || list.calls.empty() || !MaySend(list.front())) continue;
    --round.drains_left;
    return &list.front();
  }
  if (round.turns_left <= 0) return nullptr;
  // The lists take turns, but uploads go last until they are overdue.
  std::array<WaitList*, 4> lists = {&queued_, &stalling_, &streaming_, &uploading_};
  std::sort(lists.begin(), lists.end() - 1, [](const WaitList* a, const WaitList* b) {
    return std::pair(a->served_at, a) < std::pair(b->served_at, b);
  });
  if (IsOverdue(uploading_)) std::rotate(lists.begin(), lists.end() - 1, lists.end());
  for (WaitList* const list : lists) {
    if (!MayServe(*list)) continue;
    list->served_at = ++turns_;
    round.turns_left -= list->front().want == Want::kPlainTurn ? kPlainTurnCost : 1;
    return &list->front();
  }
  return nullptr;
}

}  // namespace coppice::rpc
