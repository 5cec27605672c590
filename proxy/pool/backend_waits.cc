#include "proxy/pool/backend_waits.h"

namespace coppice::proxy {
namespace {

constexpr Micros kWaitsKeptFor = 600 * kSecond;  // after a node was last heard

}  // namespace

void BackendWaits::Heard(const Backend& backend, bool reported) {
  if (!backend.heard) return;
  Node& node = nodes_[backend.state.id];
  node.silences.Seen(backend.state.idle ? backend.quiet_since() : backend.heard_at);
  if (!reported) return;
  for (Wait wait : backend.state.waits) {
    wait.began += backend.heard_at;
    wait.ended += backend.heard_at;
    node.reported.Add(wait);
  }
}

void BackendWaits::Tick(Time now) {
  pauses_.Seen(now);
  std::erase_if(nodes_, [now](const auto& each) {
    return now - each.second.silences.seen_at() > kWaitsKeptFor;
  });
}

// Each cause also produces the symptoms after it: backends seem silent to a paused proxy, apply
// can block a backend's reports, and a frozen backend finds that its round took long.
void BackendWaits::Explain(NodeId node, WaitPath path, Time from, Time to,
                           load::Delays& out) const {
  Micros left = to - from;
  if (left <= 0) return;
  pauses_.Explain(NodeId(), from, to, left, out);
  if (const auto it = nodes_.find(node); it != nodes_.end()) {
    it->second.reported.Explain(WaitPath::kAll, node, from, to, left, out);
    it->second.silences.Explain(node, from, to, left, out);
    if (path != WaitPath::kAll) it->second.reported.Explain(path, node, from, to, left, out);
  }
  load::AddDelay(out, {WaitStage::kBackend, node, left});
}

}  // namespace coppice::proxy
