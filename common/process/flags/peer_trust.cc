#include "common/process/flags/peer_trust.h"

#include <algorithm>
#include <boost/asio/ip/address.hpp>
#include <fstream>
#include <sstream>

namespace coppice::process {
namespace {

bool ListsPeerNames(const tls::Options& peer) {
  return !peer.allowed_names.empty() || !peer.allowed_hosts.empty();
}

bool RequiresPeerSecret(const CommonFlags& flags) {
  return !flags.peer_secret.empty() && !flags.peer_secret_optional;
}

bool IsReachableOnlyLocally(const api::Url& url) {
  if (url.host == "localhost" || !io::SocketPathOf(url.host).empty()) return true;
  boost::system::error_code error;
  const auto address = boost::asio::ip::make_address(url.host, error);
  return !error && address.is_loopback();
}

// Empty if the file cannot be read.
std::string CaFileText(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

}  // namespace

bool VerifiesPeerCertificates(const CommonFlags& flags) {
  const tls::Options& peer = flags.tls.peer;
  return flags.tls.peers_are_certified() && (!peer.trusted_ca_file.empty() || ListsPeerNames(peer));
}

bool AuthenticatesPeers(const CommonFlags& flags) {
  return RequiresPeerSecret(flags) ||
         (VerifiesPeerCertificates(flags) && !flags.tls.peer_is_optional);
}

bool IsPeerPortUnprotected(const CommonFlags& flags,
                           const std::vector<api::Url>& listen_peer_urls) {
  return !AuthenticatesPeers(flags) &&
         !std::all_of(listen_peer_urls.begin(), listen_peer_urls.end(), IsReachableOnlyLocally);
}

Status CheckPeerCa(const CommonFlags& flags) {
  if (!flags.tls.peers_are_certified() || VerifiesPeerCertificates(flags) ||
      RequiresPeerSecret(flags)) {
    return OkStatus();
  }
  return MakeStatus(StatusCode::kInvalidArgument,
                    "peer TLS needs --peer-trusted-ca-file, or any certificate from a CA of the "
                    "system would give full access. To use those CAs, set --peer-cert-allowed-cn "
                    "or --peer-cert-allowed-hostname, or require a --peer-secret-file");
}

void WarnOfSharedCa(const CommonFlags& flags, std::vector<std::string>& warnings) {
  const TlsFlags& tls = flags.tls;
  if (!tls.peers_are_certified() || tls.client_filter == nullptr || RequiresPeerSecret(flags) ||
      ListsPeerNames(tls.peer)) {
    return;
  }
  const std::string peer_cas = CaFileText(tls.peer.trusted_ca_file);
  if (peer_cas.empty() || peer_cas != CaFileText(tls.client.trusted_ca_file)) return;
  warnings.emplace_back(
      "--trusted-ca-file and --peer-trusted-ca-file have the same CAs, so any client certificate "
      "gives full access through the peer port. Use a separate peer CA, or set "
      "--peer-cert-allowed-cn or --peer-secret-file");
}

Status CheckSecretTransition(const CommonFlags& flags, std::vector<std::string>& warnings) {
  const bool second = !flags.second_peer_secret.empty();
  if (flags.peer_secret.empty() && (second || flags.peer_secret_optional)) {
    const std::string flag = second ? "--peer-second-secret-file" : "--peer-secret-optional";
    return MakeStatus(StatusCode::kInvalidArgument, flag + " needs --peer-secret-file");
  }
  if (second) {
    warnings.emplace_back(
        "the peer secret is in transition: two secrets are accepted. Once all nodes have both, "
        "give the new one as --peer-secret-file and remove --peer-second-secret-file");
  }
  if (flags.peer_secret_optional) {
    warnings.emplace_back(
        "the peer secret is in transition: peers without it are accepted. Once all nodes have "
        "--peer-secret-optional, remove that flag to require the secret, or remove both flags to "
        "turn it off");
  }
  return OkStatus();
}

}  // namespace coppice::process
