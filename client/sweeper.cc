#include "client/sweeper.h"

#include "absl/time/time.h"
#include "client/rpc_calls.h"
#include "common/base/thread.h"

namespace coppice::client {

Sweeper::~Sweeper() {
  {
    const absl::MutexLock lock(&mutex_);
    changed_.Signal();
  }
  if (thread_.joinable()) thread_.join();
}

bool Sweeper::MustInherit(const std::string& usual) {
  const absl::MutexLock lock(&mutex_);
  return ledger_.MustInherit(usual);
}

std::optional<std::string> Sweeper::Inherit(const std::string& usual,
                                            const std::vector<std::string>& keys) {
  const absl::MutexLock lock(&mutex_);
  std::optional<std::string> adopted = ledger_.Inherit(Now(), usual, keys);
  WakeForSuspects();
  return adopted;
}

std::string Sweeper::Claim(const std::string& usual) {
  const absl::MutexLock lock(&mutex_);
  return ledger_.Claim(usual);
}

void Sweeper::Keep(const std::string& usual, KeptKey kept) {
  const absl::MutexLock lock(&mutex_);
  ledger_.Keep(usual, std::move(kept));
}

std::optional<KeptKey> Sweeper::TakeKept(const std::string& usual) {
  const absl::MutexLock lock(&mutex_);
  return ledger_.TakeKept(usual);
}

void Sweeper::Release(const std::string& key, const KeyFate& fate) {
  const absl::MutexLock lock(&mutex_);
  ledger_.Release(Now(), key, fate);
  WakeForSuspects();
}

void Sweeper::WakeForSuspects() {
  if (ledger_.suspects() == 0) return;
  // If the system refuses the thread, the next release tries again.
  if (!thread_.joinable()) thread_ = TryStartThread([this] { Run(); });
  changed_.Signal();
}

void Sweeper::Run() {
  while (const std::optional<std::string> key = AwaitKey()) {
    const bool absent = Sweep(*key);
    const absl::MutexLock lock(&mutex_);
    ledger_.Swept(Now(), *key, absent);
  }
}

std::optional<std::string> Sweeper::AwaitKey() {
  const absl::MutexLock lock(&mutex_);
  while (!ended_.stop_requested()) {
    const Time now = Now();
    if (std::optional<std::string> key = ledger_.Due(now)) return key;
    const Time due = ledger_.NextDeadline();
    changed_.WaitWithTimeout(
        &mutex_, due == kNever ? absl::InfiniteDuration() : absl::Microseconds(due - now));
  }
  return std::nullopt;
}

bool Sweeper::Sweep(const std::string& key) {
  // The key is usually absent, and a read is cheaper than a write.
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_count_only(true);
  const CallOptions options{.stop = ended_};
  const auto found = client_.Range(range, LinearizableRead(options));
  if (!found.ok()) return false;
  Attempts attempts;
  return found.reply.count() == 0 || DeleteKey(client_, key, options, attempts).ok();
}

}  // namespace coppice::client
