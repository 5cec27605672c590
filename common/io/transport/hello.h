#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/node_role.h"
#include "common/base/version.h"
#include "common/compat/previous_release.h"
#include "common/io/transport/restored_state.h"

namespace coppice::io {

// What a connection is for: each class has a connection of its own, so that none waits behind
// another.
enum class ConnectionClass : std::uint8_t { kRaft = 1, kTail = 2, kRequest = 3, kSnapshot = 4 };

// The bits of Hello::features.
constexpr std::uint32_t kFeatureSecret = 4;   // The sender has a peer secret.
constexpr std::uint32_t kFeatureLineage = 8;  // The sender takes part in kLineage frames.

// Why a node with authentication enabled refuses a peer (PeerGate). The numbers are on the wire,
// and 2 is reserved.
enum class PeerRefusal : std::uint8_t { kNone = 0, kUnverified = 1 };
constexpr std::string_view kUnverifiedPeerRemedy =
    "restart all nodes, one at a time, with the same --peer-secret-file and with "
    "--peer-secret-optional, and then again without --peer-secret-optional. Or use peer "
    "certificates with --peer-trusted-ca-file, or start voters and learners with "
    "--auth-allow-unverified-peers";

// The first frame in each direction. The dialer speaks first and without a proof; the acceptor's
// Hello proves that it knows the secret; the dialer's second Hello proves the same. Without a peer
// secret proofs are empty. See peer_secret.h.
struct Hello {
  std::uint16_t protocol_min = 1;
  std::uint16_t protocol_max = 1;
  std::uint32_t features = compat::kFeaturePings;
  std::uint64_t cluster_id = 0;  // 0: not known yet (a learner or proxy that has never connected)
  std::uint64_t node_id = 0;
  std::uint64_t boot_nonce = 0;  // drawn anew at each start of the process
  std::uint64_t nonce = 0;       // drawn anew for each connection
  // Of a voter among others: drawn when its data directory was made; else 0.
  std::uint64_t directory_id = 0;
  NodeRole role = NodeRole::kVoter;
  ConnectionClass connection_class = ConnectionClass::kRequest;
  std::string proof;
  // The cluster from which the sender's was made with --force-new-cluster. 0: none, or unknown.
  std::uint64_t replaced_cluster = 0;
  MinorVersion version = kOwnVersion;  // unknown if the Hello ends before it
  // Only an acceptor sets this, and then closes the connection.
  PeerRefusal refusal = PeerRefusal::kNone;
  RestoredState restored{};  // of a voter whose directory was made from a backup
  // From here on, the members are encoded as a control::HelloOptions.
  std::optional<bool> auth_enabled{};  // in the sender's store; empty if it does not say
  // Not on the wire. The acceptor sets it for a learner or proxy that has proved nothing.
  bool unverified = false;
};

void PutHello(std::string& out, const Hello& hello);
bool ReadHello(std::string_view bytes,
               Hello& hello);  // false if malformed; unknown tail is skipped

// HMAC-SHA256 over both nonces and the speaker's side; empty if `secret` is empty.
std::string MakeProof(std::string_view secret, bool acceptor, std::uint64_t dialer_nonce,
                      std::uint64_t acceptor_nonce);

inline bool IsTooOld(const Hello& peer) {
  return peer.version < kPreviousVersion;
}

// Why a peer that says `theirs` is not to be spoken with, in words for the log; empty if it is.
std::string RefusalOf(const Hello& ours, const Hello& theirs);

}  // namespace coppice::io
