#include "common/api/load/stream_limit.h"

#include <utility>

namespace coppice::api {
namespace {

// So much is sent between pauses. Otherwise a client's requests could starve its quiet watches.
constexpr std::uint64_t kStreamQuantumBytes = 16U << 10;

}  // namespace

bool StreamLimit::Charge(Time now, int requests, std::uint64_t bytes) {
  if (std::exchange(version_, limits_.version()) != limits_.version() || now >= match_at_) {
    Request request;
    const auth::Access access = caller_.access();
    caller_.SetCaller(request);
    buckets_ =
        limits_.Match(access, request.principal.name, {request.origin.high, request.origin.low});
    match_at_ = now + kSecond;
  }
  until_ = 0;
  const Micros wait = load::Spend(buckets_, now, requests, bytes);
  if (wait == 0) return false;
  excess_bytes_ += bytes;
  if (requests == 0 && excess_bytes_ < kStreamQuantumBytes) return false;
  excess_bytes_ = 0;
  // Watches read their history again after each pause, so they save up for longer runs.
  until_ = now + wait + (requests == 0 ? load::kLimitBurst / 2 : 0);
  limits_.shared()->CountDelayed();
  return true;
}

}  // namespace coppice::api
