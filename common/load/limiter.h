#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "common/base/time.h"

// Rate limits by the generic cell rate algorithm (GCRA, ITU-T I.371); see ADR 0046. Pure.
namespace coppice::load {

// The halves of an IPv6 address, as in io::Origin.
struct Address {
  std::uint64_t high = 0;
  std::uint64_t low = 0;
  bool operator==(const Address&) const = default;
};

struct Network {
  Address first;
  int bits = 128;  // an IPv4 prefix length plus 96
  bool Contains(const Address& address) const;
  bool operator==(const Network&) const = default;
};

// What `coppicectl top` calls the clients without a user.
constexpr std::string_view kAnonymousUser = "(anonymous)";

// One budget, which all clients that match share.
struct Limit {
  std::string name;
  std::string user;                // empty: any
  std::optional<Network> network;  // none: any
  double requests = 0;             // per second; 0: unlimited
  std::uint64_t bytes = 0;         // of requests and responses, likewise

  // Also by the name that `coppicectl top` shows for `caller`, which is empty if anonymous.
  bool Matches(std::string_view caller, const Address& address) const;
  bool operator==(const Limit&) const = default;
};

// A limit and what has been spent of it. A time says when all that was charged is paid off; it is
// a double because a request may cost a fraction of a microsecond.
// Thread: any. Requests that race may share a slot, but each is charged, so the rate holds.
struct Bucket {
  explicit Bucket(Limit its_limit) : limit(std::move(its_limit)) {}

  const Limit limit;
  std::atomic<double> requests_paid_at{0};
  std::atomic<double> bytes_paid_at{0};
  std::atomic<double> urgent_paid_at{0};
  std::atomic<double> response_bytes{0};  // a moving average
  std::atomic<bool> matched{false};       // any client
  std::atomic<int> checks_failed{0};      // in a row; see LimitsView::CheckUsers
};
using Buckets = absl::InlinedVector<std::shared_ptr<Bucket>, 2>;

constexpr Micros kLimitBurst = kSecond;
constexpr Micros kLimitDebtMax = 60 * kSecond;

struct Verdict {
  const Limit* refused_by = nullptr;  // points into the buckets; nothing was charged then
  bool too_many = false;              // that limit would refuse the request at any time
  Micros wait = 0;                    // until the request's slot
  double estimate = 0;                // bytes that were charged for the response
};

// Charges a request to all buckets, unless one of them would delay it by more than `wait_max`.
// One that counts as several `requests` is also refused if they cost more than kLimitDebtMax,
// because the excess would be free.
Verdict Reserve(const Buckets& buckets, Time now, std::uint64_t request_bytes, Micros wait_max,
                std::uint32_t requests = 1);
// Charges work that cannot be refused, and returns how long its stream must pause. Bytes without a
// request wait only for the byte limits.
Micros Spend(const Buckets& buckets, Time now, int requests, std::uint64_t bytes);
// Charges a request that cannot be refused, and returns its delay. It queues only behind others of
// its kind, so that one passes at once whatever the debt, while many are slowed to the limits.
Micros SpendUrgently(const Buckets& buckets, Time now, std::uint64_t request_bytes);
// Replaces the estimate with the size of the response, if there was one.
void Settle(const Buckets& buckets, Time now, double estimate,
            std::optional<std::uint64_t> response_bytes);
// Returns a bucket for each limit. A limit that has not changed keeps its bucket.
Buckets Rebuild(const Buckets& old, const std::vector<Limit>& limits);

}  // namespace coppice::load
