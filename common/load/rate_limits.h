#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/auth/access.h"
#include "common/base/status.h"
#include "common/load/limiter.h"

namespace coppice::load {

constexpr Micros kLimitWaitMax = 2 * kSecond;
// A refusal is delayed too, so that a client that retries at once cannot spin.
constexpr Micros kRefusalDelay = kSecond;

// RateLimits holds the buckets that all loops of a process share. Thread: any.
class RateLimits {
 public:
  void Set(const std::vector<Limit>& limits);
  // True for the first caller only, whose loop then calls LimitsView::CheckUsers.
  bool ClaimChecks() { return !checked_.exchange(true); }

  void CountDelayed() { ++delayed_; }
  void CountRefused() { ++refused_; }
  std::uint64_t delayed() const { return delayed_.load(std::memory_order_relaxed); }
  std::uint64_t refused() const { return refused_.load(std::memory_order_relaxed); }

 private:
  friend class LimitsView;

  std::atomic<std::uint64_t> version_{0};
  std::atomic<std::uint64_t> delayed_{0};
  std::atomic<std::uint64_t> refused_{0};
  std::atomic<bool> checked_{false};
  std::mutex mutex_;  // protects buckets_
  Buckets buckets_;
};

// LimitsView finds the limits of a client without a lock. Thread: one.
class LimitsView {
 public:
  // `limits` is null in a process without a limits file.
  explicit LimitsView(std::shared_ptr<RateLimits> limits) : limits_(std::move(limits)) {}

  // Catches up with the last reload, and returns whether any limit is set.
  bool Refresh() {
    if (limits_ == nullptr) return false;
    if (limits_->version_.load(std::memory_order_relaxed) != version_) Copy();
    return !buckets_.empty();
  }
  // Only a limit that names the user applies to root, who must be able to clean up.
  // `certified` is the name in the caller's certificate, which counts if it is no user.
  Buckets Match(const auth::Access& caller, std::string_view certified,
                const Address& address) const;
  // Returns a warning for each limit whose user is unknown for the second call in a row. `rules`
  // may be null.
  std::vector<std::string> CheckUsers(const auth::Rules* rules) const;
  std::uint64_t version() const { return version_; }  // as of the last Refresh
  const std::shared_ptr<RateLimits>& shared() const { return limits_; }

 private:
  void Copy();

  const std::shared_ptr<RateLimits> limits_;
  std::uint64_t version_ = 0;
  Buckets buckets_;
};

// Returns the ResourceExhausted error that names the limit.
Status RefusalBy(const Limit& limit);

}  // namespace coppice::load
