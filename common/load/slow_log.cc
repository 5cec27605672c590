#include "common/load/slow_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/printable.h"
#include "common/load/usage.h"

namespace coppice::load {
namespace {

std::string Elapsed(Micros time) {
  if (time < kSecond) return fmt::format("{}ms", time / kMillisecond);
  return fmt::format("{:.3f}s", static_cast<double>(time) / kSecond);
}

std::string Phases(const SlowRequest& request) {
  const Micros waiting = request.took - request.limited - request.work - request.sending;
  std::string out;
  if (request.limited > 0) out += fmt::format("rate limit {}, ", Elapsed(request.limited));
  out += "waiting " + Elapsed(std::max<Micros>(waiting, 0));
  if (request.work > 0) {
    out += fmt::format(", {} {}", request.writes ? "applying" : "reading", Elapsed(request.work));
  }
  if (request.sending > 0) out += ", sending " + Elapsed(request.sending);
  return out;
}

}  // namespace

std::string InQuotes(std::string_view text) {
  return fmt::format("\"{}\"{}", Printable(text.substr(0, kNameBytesMax)),
                     text.size() > kNameBytesMax ? "..." : "");
}

std::string DescribeCall(const SlowRequest& request) {
  const bool on_unix_socket = request.origin.port == 0 && request.origin.low == 0;
  std::string out(request.method);
  if (request.operations > 1) out += fmt::format(" with {} operations, one", request.operations);
  if (request.key) out += " of " + InQuotes(*request.key);
  if (!request.range_end.empty()) out += " to " + InQuotes(request.range_end);
  if (!request.user.empty()) out += " by user " + InQuotes(request.user);
  return out + " from " + (on_unix_socket ? "a Unix socket" : request.origin.ToString());
}

std::string Describe(const SlowRequest& request) {
  std::string out =
      fmt::format("slow request: {} took {}", DescribeCall(request), Elapsed(request.took));
  // A failure does not tell whether the request had waited or worked.
  const bool phases_known = request.error.empty() || request.work > 0 || request.sending > 0;
  out += phases_known ? fmt::format(" ({}): ", Phases(request)) : ": ";
  if (request.keys > 0) out += fmt::format("{} keys scanned, ", request.keys);
  out += fmt::format("{} bytes in, {} bytes out", request.bytes_in, request.bytes_out);
  if (request.served_by != NodeId()) {
    out += fmt::format(", served by node {:x}", request.served_by.value());
  }
  if (!request.error.empty()) out += ", failed with " + InQuotes(request.error);
  return out;
}

std::optional<std::string> SlowLog::Add(const SlowRequest& request) {
  if (lines_left_ > 0) {
    --lines_left_;
    return Describe(request);
  }
  // Sizes count in steps, so that among small requests the slowest is kept.
  const std::uint64_t size = (request.bytes_in + request.bytes_out) / 65536 + request.keys / 1000;
  const std::tuple cost(request.work, size, request.took);
  if (held_++ == 0 || cost > worst_cost_) {
    worst_cost_ = cost;
    worst_ = Describe(request);
  }
  return std::nullopt;
}

std::optional<std::string> SlowLog::Tick() {
  if (held_ == 0) {
    lines_left_ = std::min(lines_left_ + 1, kBurst);
    return std::nullopt;
  }
  const std::uint64_t omitted = std::exchange(held_, 0) - 1;
  if (omitted > 0) worst_ += fmt::format("; {} cheaper slow requests were not logged", omitted);
  return std::exchange(worst_, {});
}

}  // namespace coppice::load
