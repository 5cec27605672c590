#pragma once

#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/process/flags/flags.h"

// What the flags say about who can use the peer port, which gives full access. Call these after
// TlsFlags::Open. Thread: main's.
namespace coppice::process {

// Returns whether a peer that uses TLS thereby proves that it belongs to the cluster. A certificate
// that any of the system's CAs may have signed proves that only with a list of allowed names.
bool VerifiesPeerCertificates(const CommonFlags& flags);

// Returns whether every peer has to prove that it belongs to the cluster. An optional secret or
// optional TLS does not count.
bool AuthenticatesPeers(const CommonFlags& flags);

// Returns whether other hosts can use the peer port without such a proof.
bool IsPeerPortUnprotected(const CommonFlags& flags, const std::vector<api::Url>& listen_peer_urls);

// Refuses peer TLS that would admit any certificate from a CA of the system.
Status CheckPeerCa(const CommonFlags& flags);

// Appends a warning if a client's certificate is enough to be admitted as a peer.
void WarnOfSharedCa(const CommonFlags& flags, std::vector<std::string>& warnings);

// Checks the flags for changing the peer secret, and appends a warning for each that is set.
Status CheckSecretTransition(const CommonFlags& flags, std::vector<std::string>& warnings);

}  // namespace coppice::process
