#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/time.h"
#include "common/io/transport/hello.h"

namespace coppice::io {

// PeerGate decides which nodes a voter or learner talks to while authentication is enabled, because
// a peer connection gives full access. All transports of the process share one. A connection asks
// it before each read and write, so a refused node gets nothing that was produced after
// SetEnforced(true), on whichever loop. Thread: any.
class PeerGate {
 public:
  // `verifies_all`: the handshake authenticates every peer, or the operator has waived that.
  explicit PeerGate(bool verifies_all) : verifies_all_(verifies_all) {}

  void SetEnforced(bool enforced) { enforced_.store(enforced); }
  bool enforced() const { return enforced_.load(); }
  // For Hello::auth_enabled. Unlike enforced(), it ignores entries that are not yet applied.
  void SetAuthEnabled(bool enabled) { auth_enabled_.store(enabled); }
  bool auth_enabled() const { return auth_enabled_.load(); }

  // Returns Hello::unverified for a node that has dialed us. `local`: over loopback or a unix
  // socket. `proves`: this connection needs the peer secret or a certificate.
  bool IsUnverified(const Hello& peer, bool local, bool proves = false) const {
    return !verifies_all_ && !local && !proves && peer.role != NodeRole::kVoter;
  }
  // Returns why `peer` is refused at this moment.
  PeerRefusal Check(const Hello& peer) const {
    return peer.unverified && enforced() ? PeerRefusal::kUnverified : PeerRefusal::kNone;
  }
  // Logs a refusal, unless one was logged in the last second.
  void Audit(Time now, const Hello& peer, std::string_view address, PeerRefusal refusal);

 private:
  const bool verifies_all_;
  std::atomic<bool> enforced_{false};
  std::atomic<bool> auth_enabled_{false};
  std::atomic<Time> next_audit_{0};
  std::atomic<std::uint64_t> unlogged_{0};
};

// Returns the cause of a refusal and its remedy.
std::string ExplainRefusal(PeerRefusal refusal);

}  // namespace coppice::io
