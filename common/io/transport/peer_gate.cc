#include "common/io/transport/peer_gate.h"

#include <fmt/format.h>

#include "common/base/log.h"

namespace coppice::io {

void PeerGate::Audit(Time now, const Hello& peer, std::string_view address, PeerRefusal refusal) {
  Time due = next_audit_.load();
  if (now < due || !next_audit_.compare_exchange_strong(due, now + kSecond)) {
    ++unlogged_;
    return;
  }
  const std::uint64_t unlogged = unlogged_.exchange(0);
  COPPICE_LOG(kWarn, "audit: refused {} {:x} at {}: {}{}", NameOf(peer.role), peer.node_id, address,
              ExplainRefusal(refusal),
              unlogged == 0 ? "" : fmt::format(" ({} earlier refusals were not logged)", unlogged));
}

std::string ExplainRefusal(PeerRefusal refusal) {
  switch (refusal) {
    case PeerRefusal::kUnverified:
      return fmt::format(
          "authentication is enabled, so a learner or proxy on another host must be verified; {}",
          kUnverifiedPeerRemedy);
    default:
      return "the reason is unknown to this release; see the other node's log";
  }
}

}  // namespace coppice::io
