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

std::string NodeNameIn(const SlowRequest& request, NodeId node) {
  const std::string_view name = request.name_of ? request.name_of(node) : std::string_view();
  return name.empty() ? fmt::format("node {:x}", node.value()) : InQuotes(name);
}

std::string LabelOf(const SlowRequest& request, const Delay& delay) {
  const std::string name = NodeNameIn(request, delay.node);
  const std::string at = delay.node == NodeId() ? "" : " at " + name;
  switch (delay.stage) {
    case WaitStage::kApply:
      return "apply" + at;
    case WaitStage::kRound:
      return "ReadIndex round" + at;
    case WaitStage::kLogSync:
      return "log sync" + at;
    case WaitStage::kReplication:
      return "replication" + at;
    case WaitStage::kNoLeader:
      return "no leader" + at;
    case WaitStage::kSilence:
      return "silent backend " + name;
    case WaitStage::kPause:
      return "paused";
    case WaitStage::kNoBackend:
      return "no backend";
    case WaitStage::kQueue:
      return "proxy queue";
    default:
      return at.empty() ? "waiting" : "waiting for " + name;
  }
}

// The request's own work is part of its time at a node, and is shown separately.
Delays DelaysWithoutWork(const SlowRequest& request) {
  Delays delays = request.delays ? request.delays() : Delays();
  Micros work = request.work;
  for (const WaitStage stage :
       {request.writes ? WaitStage::kApply : WaitStage::kNone, WaitStage::kBackend}) {
    for (auto it = delays.rbegin(); it != delays.rend(); ++it) {
      const Micros part = it->stage == stage ? std::min(work, it->time) : 0;
      it->time -= part;
      work -= part;
    }
  }
  return delays;
}

std::string Phases(const SlowRequest& request) {
  std::string out;
  const auto add = [&out](std::string_view label, Micros time) {
    out += fmt::format("{}{} {}", out.empty() ? "" : ", ", label, Elapsed(time));
  };
  if (request.flow_control >= kMillisecond) add("flow control", request.flow_control);
  if (request.limited > 0) add("rate limit", std::min(request.limited, request.took));
  Micros left =
      request.took - request.flow_control - request.limited - request.work - request.sending;
  for (const Delay& delay : DelaysWithoutWork(request)) {
    const Micros time = std::min(delay.time, left);
    if (time >= kMillisecond) add(LabelOf(request, delay), time);
    left -= time;
  }
  // A failure does not tell whether the request had waited or worked for the rest of its time.
  const bool waited = request.error.empty() || request.work > 0 || request.sending > 0;
  if (waited && (out.empty() || left >= Wait::kMin)) add("waiting", std::max<Micros>(left, 0));
  if (request.work > 0) add(request.writes ? "applying" : "reading", request.work);
  if (request.sending > 0) add("sending", request.sending);
  return out;
}

}  // namespace

std::string InQuotes(std::string_view text) {
  return fmt::format("\"{}\"{}", Printable(text.substr(0, kNameBytesMax)),
                     text.size() > kNameBytesMax ? "..." : "");
}

std::string DescribeCall(const SlowRequest& request) {
  std::string out(request.method);
  if (request.requests > 1) {
    out += fmt::format(" with {} ranges, one", request.requests);
  } else if (request.operations > 1) {
    out += fmt::format(" with {} operations, one", request.operations);
  }
  if (request.key) out += " of " + InQuotes(*request.key);
  if (!request.range_end.empty()) out += " to " + InQuotes(request.range_end);
  if (!request.user.empty()) out += " by user " + InQuotes(request.user);
  const io::Origin& origin = request.origin;
  if (origin.port != 0) return out + " from " + origin.ToString();
  return out + " from " +
         (origin.low == 0 ? "a Unix socket" : NodeNameIn(request, NodeId(origin.low)));
}

std::string Describe(const SlowRequest& request) {
  std::string out =
      fmt::format("slow request: {} took {}", DescribeCall(request), Elapsed(request.took));
  const std::string phases = Phases(request);
  out += phases.empty() ? ": " : fmt::format(" ({}): ", phases);
  if (request.keys > 0) out += fmt::format("{} keys scanned, ", request.keys);
  out += fmt::format("{} bytes in, {} bytes out", request.bytes_in, request.bytes_out);
  if (request.served_by != NodeId()) out += ", served by " + NodeNameIn(request, request.served_by);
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
  if (held_ == 0 || cost > worst_cost_) {
    worst_requests_ = request.requests;
    worst_cost_ = cost;
    worst_ = Describe(request);
  }
  held_ += request.requests;
  return std::nullopt;
}

std::optional<std::string> SlowLog::Tick() {
  if (held_ == 0) {
    lines_left_ = std::min(lines_left_ + 1, kBurst);
    return std::nullopt;
  }
  const std::uint64_t omitted = std::exchange(held_, 0) - worst_requests_;
  if (omitted > 0) worst_ += fmt::format("; {} cheaper slow requests were not logged", omitted);
  return std::exchange(worst_, {});
}

}  // namespace coppice::load
