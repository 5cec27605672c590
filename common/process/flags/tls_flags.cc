#include "common/process/flags/tls_flags.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "common/process/flags/flag_values.h"
#include "common/tls/cipher_suites.h"

namespace coppice::process {
namespace {

constexpr int kDaysOfAYear = 365;

CommandLine::Parser List(std::vector<std::string>& out) {
  return [&out](const std::string& text) -> std::string {
    out = SplitListValue(text);
    // A blank allow-list must not turn into "allow everyone".
    if (out.empty() && text.find_first_not_of(',') != std::string::npos) {
      return InvalidValue(text, "a comma-separated list of names");
    }
    return {};
  };
}

CommandLine::Parser Value(std::string& out) {
  return [&out](const std::string& text) -> std::string {
    out = text;
    return {};
  };
}

std::vector<std::string> Hosts(const std::vector<api::Url>& urls) {
  std::vector<std::string> hosts = {"localhost"};
  for (const api::Url& url : urls) {
    const std::string host = url.Address().ServerName();
    if (std::find(hosts.begin(), hosts.end(), host) == hosts.end()) hosts.push_back(host);
  }
  return hosts;
}

Status Bad(const std::string& what) {
  return MakeStatus(StatusCode::kInvalidArgument, what);
}

// Fails if any flag restricts who may connect. `why` says why it could not, and gives the remedy.
Status RefuseAccessFlags(const tls::Options& options, bool peer, std::string_view why) {
  std::vector<std::string_view> flags;
  const auto add = [&](bool given, std::string_view client_flag, std::string_view peer_flag) {
    if (given) flags.push_back(peer ? peer_flag : client_flag);
  };
  add(options.clients_need_certificate, "--client-cert-auth", "--peer-client-cert-auth");
  add(!options.trusted_ca_file.empty(), "--trusted-ca-file", "--peer-trusted-ca-file");
  add(!options.crl_file.empty(), "--client-crl-file", "--peer-crl-file");
  add(!options.allowed_names.empty(), "--client-cert-allowed-cn", "--peer-cert-allowed-cn");
  add(!options.allowed_hosts.empty(), "--client-cert-allowed-hostname",
      "--peer-cert-allowed-hostname");
  if (flags.empty()) return OkStatus();
  return Bad(fmt::format("{} would restrict nothing: {}, or remove {}", fmt::join(flags, ", "), why,
                         flags.size() == 1 ? "that flag" : "those flags"));
}

void WarnUnused(std::string_view flag, std::string_view why, std::vector<std::string>& warnings) {
  warnings.push_back(fmt::format("{} has no effect: {}", flag, why));
}

void AddUnusedTlsFlags(CommandLine& line) {
  for (const char* flag : {"--client-cert-file", "--client-key-file"}) {
    line.Fallback(flag, [&line, flag](const std::string&) {
      WarnUnused(flag, "nodes never connect to client URLs", line.warnings());
      return std::string();
    });
  }
  // The second name is a key of the client-transport-security section.
  for (const char* flag :
       {"--peer-skip-client-san-verification", "--skip-client-san-verification"}) {
    line.Fallback(flag, BoolParser([&line, flag](bool skip) {
                    if (skip) return;
                    WarnUnused(flag, "source addresses are never checked against certificates",
                               line.warnings());
                  }));
  }
}

}  // namespace

void TlsFlags::Add(CommandLine& line) {
  line.Text("--cert-file", client.cert_file, "Server certificate for https:// client URLs (PEM)");
  line.Text("--key-file", client.key_file, "Private key for --cert-file");
  line.Text("--trusted-ca-file", client.trusted_ca_file,
            "Require client certificates signed by one of these CAs");
  line.Switch("--client-cert-auth", client.clients_need_certificate, "Require client certificates");
  line.Switch("--auto-tls", client_is_made, "Generate a self-signed certificate for client URLs");
  line.Text("--peer-cert-file", peer.cert_file, "Certificate for https:// peer URLs (PEM)");
  line.Text("--peer-key-file", peer.key_file, "Private key for --peer-cert-file");
  line.Text("--peer-trusted-ca-file", peer.trusted_ca_file, "CAs that sign peer certificates");
  line.Switch("--peer-auto-tls", peer_is_made,
              "Generate a self-signed peer certificate; encrypts, but does not authenticate peers");
  line.Switch("--peer-tls-optional", peer_is_optional,
              "Accept peer connections with and without TLS, while turning peer TLS on or off");
  line.Parsed("--client-crl-file", "FILE", "Revocation lists for client certificates",
              Value(client.crl_file));
  line.Parsed("--client-cert-allowed-cn", "NAME[,NAME]",
              "Accept only client certificates with one of these common names",
              List(client.allowed_names));
  line.Parsed("--client-cert-allowed-hostname", "HOST[,HOST]",
              "Accept only client certificates that are valid for one of these hosts",
              List(client.allowed_hosts));
  line.Parsed("--peer-client-cert-file", "FILE",
              "Certificate for outgoing peer connections (default: --peer-cert-file)",
              Value(peer.client_cert_file));
  line.Parsed("--peer-client-key-file", "FILE", "Private key for --peer-client-cert-file",
              Value(peer.client_key_file));
  line.Parsed("--peer-crl-file", "FILE", "Revocation lists for peer certificates",
              Value(peer.crl_file));
  line.Parsed("--peer-cert-allowed-cn", "NAME[,NAME]",
              "Accept only peer certificates with one of these common names",
              List(peer.allowed_names));
  line.Parsed("--peer-cert-allowed-hostname", "HOST[,HOST]",
              "Accept only peer certificates that are valid for one of these hosts",
              List(peer.allowed_hosts));
  line.Parsed("--cipher-suites", "NAME[,NAME]", "Allowed cipher suites, by Go's names",
              [this](const std::string& text) {
                List(peer.cipher_suites)(text);
                return List(client.cipher_suites)(text);
              });
  line.Parsed("--tls-min-version", "VERSION", "TLS1.2 (default) or TLS1.3",
              [this](const std::string& text) {
                peer.min_version = text;
                return Value(client.min_version)(text);
              });
  line.Parsed("--tls-max-version", "VERSION", "TLS1.2 or TLS1.3 (default)",
              [this](const std::string& text) {
                peer.max_version = text;
                return Value(client.max_version)(text);
              });
  line.Parsed("--self-signed-cert-validity", "YEARS",
              "Validity of generated certificates (default: 1)",
              [this](const std::string& text) -> std::string {
                // atoi ignores a suffix, as in "10y". As in etcd's configuration files, 0 is the
                // default.
                made_for_years = text == "0" ? 1 : std::atoi(text.c_str());
                if (made_for_years > 0 && made_for_years < 1000) return {};
                return InvalidValue(text, "a number of years from 1 to 999");
              });
  line.Hidden("--peer-client-cert-auth", BoolParser([this](bool required) {
                peer.clients_need_certificate = required;
                peer_auth_declined = !required;
              }));
  AddUnusedTlsFlags(line);
}

Status TlsFlags::Open(const std::vector<api::Url>& clients, const std::vector<api::Url>& peers,
                      std::vector<std::string>& warnings) {
  for (const std::string& suite : client.cipher_suites) {
    if (tls::IsObsoleteCipherSuite(suite)) {
      warnings.push_back(fmt::format("--cipher-suites: {} is insecure and is not offered", suite));
    }
  }
  COPPICE_RETURN_IF_ERROR(OpenClient(clients, warnings));
  return OpenPeer(peers, warnings);
}

Status TlsFlags::OpenClient(const std::vector<api::Url>& clients,
                            std::vector<std::string>& warnings) {
  const auto encrypted =
      std::find_if(clients.begin(), clients.end(), [](const api::Url& url) { return url.tls; });
  if (encrypted == clients.end()) {
    if (client_is_made || !client.cert_file.empty()) {
      warnings.emplace_back("client traffic is not encrypted: no client URL uses https://");
    }
    return RefuseAccessFlags(client, /*peer=*/false,
                             "no client URL uses TLS; change --listen-client-urls to https://");
  }
  if (client_is_made && client.cert_file.empty()) {
    client.self_signed_for = Hosts(clients);
    client.self_signed_days = made_for_years * kDaysOfAYear;
  } else if (client.cert_file.empty() || client.key_file.empty()) {
    return Bad(
        fmt::format("{} needs --cert-file and --key-file, or --auto-tls", encrypted->ToString()));
  } else if (client_is_made) {
    WarnUnused("--auto-tls", "--cert-file is set", warnings);
  }
  if (!client.self_signed_for.empty()) {
    COPPICE_RETURN_IF_ERROR(RefuseAccessFlags(
        client, /*peer=*/false, "--auto-tls accepts every client; use --cert-file and --key-file"));
  } else if (!client.clients_need_certificate && client.trusted_ca_file.empty()) {
    COPPICE_RETURN_IF_ERROR(RefuseAccessFlags(
        client, /*peer=*/false, "clients are not asked for a certificate; set --trusted-ca-file"));
  } else if (client.trusted_ca_file.empty() && client.allowed_names.empty() &&
             client.allowed_hosts.empty()) {
    return Bad(
        "--client-cert-auth needs --trusted-ca-file, or any certificate from a CA of the system "
        "would be admitted. To use those CAs, set --client-cert-allowed-cn or "
        "--client-cert-allowed-hostname");
  }
  // As in etcd, --trusted-ca-file alone requires certificates but does not make them name users.
  client.reports_peer_name = client.clients_need_certificate;
  client.clients_need_certificate |= !client.trusted_ca_file.empty();
  client.protocols = {"h2", "http/1.1"};
  COPPICE_ASSIGN_OR_RETURN(client_filter, tls::MakeFilters(client));
  return OkStatus();
}

Status TlsFlags::OpenPeer(const std::vector<api::Url>& peers, std::vector<std::string>& warnings) {
  const auto is_encrypted = [](const api::Url& url) { return url.tls; };
  const auto encrypted = std::find_if(peers.begin(), peers.end(), is_encrypted);
  peer_urls_are_plain = encrypted == peers.end();
  if (peer_urls_are_plain && !peer_is_optional) {
    if (peer_is_made || !peer.cert_file.empty()) {
      warnings.emplace_back("peer traffic is not encrypted: no peer URL uses https://");
    }
    return RefuseAccessFlags(peer, /*peer=*/true,
                             "no peer URL uses TLS; change the peer URLs to https://");
  }
  const auto plain = std::find_if_not(peers.begin(), peers.end(), is_encrypted);
  if (!peer_urls_are_plain && plain != peers.end()) {
    return Bad(
        fmt::format("{} is encrypted and {} is not: use https:// for all peer URLs or for none",
                    encrypted->ToString(), plain->ToString()));
  }
  if (peer_is_made && peer.cert_file.empty()) {
    if (std::exchange(peer.clients_need_certificate, false)) {
      WarnUnused("--peer-client-cert-auth", "--peer-auto-tls accepts every peer", warnings);
    }
    COPPICE_RETURN_IF_ERROR(RefuseAccessFlags(
        peer, /*peer=*/true,
        "--peer-auto-tls accepts every peer; use --peer-cert-file and --peer-key-file"));
    peer.self_signed_for = Hosts(peers);
    peer.self_signed_days = made_for_years * kDaysOfAYear;
  } else if (peer.cert_file.empty() || peer.key_file.empty()) {
    return Bad(fmt::format("{} needs --peer-cert-file and --peer-key-file, or --peer-auto-tls",
                           peer_urls_are_plain ? "--peer-tls-optional" : encrypted->ToString()));
  } else {
    if (peer_is_made) WarnUnused("--peer-auto-tls", "--peer-cert-file is set", warnings);
    if (peer_auth_declined) {
      WarnUnused("--peer-client-cert-auth=false", "peers always need a certificate", warnings);
    }
    peer_is_made = false;
  }
  if (peer_is_optional) {
    warnings.push_back(fmt::format(
        "peer TLS is in transition: unencrypted peer connections are accepted, and outgoing ones "
        "are {}",
        peer_urls_are_plain
            ? "not encrypted. To turn TLS on, change the peer URLs to https:// once all nodes have "
              "--peer-tls-optional, and keep that flag. To turn TLS off, remove it and the peer "
              "certificate flags once all nodes use http://"
            : "encrypted. To turn TLS on, remove --peer-tls-optional once all nodes use https://. "
              "To turn TLS off, change the peer URLs to http:// once all nodes have that flag, and "
              "keep it"));
  }
  peer.clients_need_certificate = true;
  COPPICE_ASSIGN_OR_RETURN(peer_filter, tls::MakeFilters(peer));
  return OkStatus();
}

}  // namespace coppice::process
