#include "proxy/grpc_proxy/equivalent_commands.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <initializer_list>
#include <string_view>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "common/process/flags/flag_values.h"
#include "proxy/grpc_proxy/flags.h"

namespace coppice::proxy {
namespace {

constexpr std::string_view kEtcdCredentials[] = {"cacert", "cert", "key"};

bool IsAlnumOr(char c, std::string_view marks) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
         marks.find(c) != std::string_view::npos;
}

// Returns " FLAG=VALUE".
std::string ShellFlag(std::string_view flag, const std::string& value) {
  if (std::ranges::all_of(value, [](char c) { return IsAlnumOr(c, "%+,-./:=@_"); })) {
    return fmt::format(" {}={}", flag, value);
  }
  return fmt::format(" {}='{}'", flag, absl::StrReplaceAll(value, {{"'", R"('\'')"}}));
}

std::string PercentEncoded(std::string_view bytes) {
  std::string out;
  for (const char c : bytes) {
    out += IsAlnumOr(c, "-./_") ? std::string(1, c)
                                : fmt::format("%{:02X}", static_cast<unsigned char>(c));
  }
  return out;
}

std::string UrlList(const std::vector<api::Url>& urls) {
  std::vector<std::string> texts;
  for (const api::Url& url : urls) {
    if (std::ranges::count(texts, url.ToString()) == 0) texts.push_back(url.ToString());
  }
  return fmt::format("{}", fmt::join(texts, ","));
}

// grpc-proxy lets a namespace's clients compact, and an attached cluster may have no other
// listener.
std::string AllowingCompaction(const GivenFlags& given, const std::string& listeners) {
  std::vector<std::string> urls = process::SplitListValue(listeners);
  for (std::string& url : urls) {
    const auto has = [&url](std::string_view text) { return url.find(text) != std::string::npos; };
    if (has("compaction=") || !(given.Has("--namespace") || has("namespace="))) continue;
    url += has("?") ? "&compaction=allow" : "?compaction=allow";
  }
  return fmt::format("{}", fmt::join(urls, ","));
}

using FlagPatterns = std::initializer_list<std::string_view>;

// A pattern that ends in '-' matches all flags that begin with it.
bool MatchesAny(std::string_view flag, FlagPatterns patterns) {
  return std::ranges::any_of(patterns, [flag](std::string_view pattern) {
    return pattern.ends_with('-') ? flag.starts_with(pattern) : flag == pattern;
  });
}

// The given flags that have an effect, other than those that reach etcd and `except`.
std::string CarriedFlags(const GivenFlags& given, FlagPatterns except,
                         FlagPatterns and_except = {}) {
  std::string out;
  for (const process::Setting& setting : given.settings()) {
    const std::string& flag = setting.flag;
    if (setting.value.empty() || IsIgnoredGrpcProxyFlag(flag) || MatchesAny(flag, except) ||
        MatchesAny(flag, and_except) ||
        MatchesAny(flag, {"--endpoints", "--cacert", "--cert", "--key", "--config-file",
                          "--check-config", "--listen-addr"})) {
      continue;
    }
    const bool listeners = MatchesAny(flag, {"--listen-client-", "--listen-proxy-protocol-urls"});
    out += ShellFlag(flag, listeners ? AllowingCompaction(given, setting.value) : setting.value);
  }
  return out;
}

// The attached voter's peer port is a socket file, without TLS.
std::string FlagsWithoutPeerTls(const GivenFlags& given, FlagPatterns except,
                                FlagPatterns and_except = {}) {
  std::vector<process::Setting> settings = given.settings();
  std::erase_if(settings, [](const process::Setting& setting) {
    return MatchesAny(setting.flag, {"--peer-"}) &&
           setting.flag.find("secret") == std::string::npos;
  });
  return CarriedFlags(GivenFlags(settings), except, and_except);
}

// Those that a voter has too, with the same name and meaning.
std::string VoterFlags(const GivenFlags& given, FlagPatterns except = {}) {
  std::string out =
      FlagsWithoutPeerTls(given, except,
                          {"--advertise-client-url", "--connections-per-thread", "--discovery-srv",
                           "--discovery-srv-name", "--listen-cipher-suites", "--metrics-addr",
                           "--namespace", "--resolver-", "--upstream", "--watch-buffer-bytes"});
  if (given.Has("--data-dir")) out += ShellFlag("--data-dir", given.Value("--data-dir"));
  return out;
}

// Clients expect the proxy at grpc-proxy's default address, which is not Coppice's.
std::string ListenAddr(const GivenFlags& given) {
  return given.Has("--listen-addr") ? given.Value("--listen-addr") : "127.0.0.1:23790";
}

// Returns a proxy's flag for `listener`, unless CarriedFlags has one.
std::string ProxyListener(const GivenFlags& given, const api::Url& listener) {
  if (given.Has("--listen-client-urls")) return "";
  // --listen-addr takes no options.
  if (given.Has("--namespace")) {
    return ShellFlag("--listen-client-urls", AllowingCompaction(given, listener.ToString()));
  }
  return ShellFlag("--listen-addr", ListenAddr(given));
}

std::string InCluster(const GivenFlags& given, const std::vector<api::Url>& endpoints,
                      const api::Url& listener) {
  const bool has_peer_tls = given.Has("--peer-cert-file") || given.IsOn("--peer-auto-tls");
  const bool tls = has_peer_tls || std::ranges::any_of(endpoints, &api::Url::tls);
  const bool has_upstream = given.Has("--upstream");
  std::string notes;
  std::string command = "coppice-proxy";
  if (!has_upstream && !given.Has("--discovery-srv")) {
    std::vector<api::Url> peers;
    for (const api::Url& url : endpoints) {
      const bool is_socket = !io::SocketPathOf(url.host).empty();
      // Members that share a host usually have ports such as 12379 and 12380.
      const int port = url.port % 1000 == 379 ? url.port + 1 : 2380;
      peers.push_back({is_socket ? "localhost" : url.host, static_cast<std::uint16_t>(port), tls});
    }
    command += ShellFlag("--upstream", UrlList(peers));
    notes += " Check that --upstream has the voters' peer URLs.";
  }
  const bool plain_upstream =
      has_upstream && given.Value("--upstream").find("s://") == std::string::npos;
  if (tls && !has_peer_tls && !plain_upstream) {
    command += " --peer-cert-file=coppice-peer.crt --peer-key-file=coppice-peer.key";
    if (!given.Has("--peer-trusted-ca-file"))
      command += " --peer-trusted-ca-file=coppice-peer-ca.crt";
    notes +=
        "\nThe coppice-peer files stand for a peer certificate and its CA. A peer has full "
        "access, so do not reuse the client certificate.";
  }
  return fmt::format("In a Coppice cluster, run this.{}\n  {}{}{}\n", notes, command,
                     ProxyListener(given, listener), CarriedFlags(given, {}));
}

std::string AttachFlags(const GivenFlags& given, const std::vector<api::Url>& endpoints) {
  // A voter cannot find etcd in DNS.
  const bool known = given.Has("--endpoints") || !given.Has("--discovery-srv");
  std::string out = known ? ShellFlag("--attach-etcd", UrlList(endpoints))
                          : R"( --attach-etcd="${ETCD:?set it to the client URLs of etcd}")";
  if (std::ranges::none_of(endpoints, &api::Url::tls)) return out;
  for (const std::string_view name : kEtcdCredentials) {
    const std::string file = given.Value(fmt::format("--{}", name));
    if (!file.empty()) out += ShellFlag(fmt::format("--attach-{}", name), file);
  }
  return out;
}

// Translates the flags that VoterFlags leaves out.
StatusOr<std::string> VoterListeners(const GivenFlags& given, const api::Url& listener) {
  std::string out;
  if (!given.Has("--listen-client-urls")) {
    const std::string prefix = PercentEncoded(given.Value("--namespace"));
    const std::string url = listener.ToString() + (prefix.empty() ? "" : "?namespace=" + prefix);
    out = ShellFlag("--listen-client-urls", AllowingCompaction(given, url));
  }
  for (const auto& [flag, own] : {std::pair("--advertise-client-url", "--advertise-client-urls"),
                                  std::pair("--metrics-addr", "--listen-metrics-urls")}) {
    if (!given.Has(flag)) continue;
    COPPICE_ASSIGN_OR_RETURN(const api::Url url, given.ListenerUrl(flag, given.Value(flag)));
    out += ShellFlag(own, url.ToString());
  }
  const std::string suites = given.Value("--listen-cipher-suites");
  return suites.empty() ? out : out + ShellFlag("--cipher-suites", suites);
}

// Only a proxy registers for the resolver, or puts several listeners into one namespace.
bool NeedsProxy(const GivenFlags& given) {
  return given.Has("--resolver-prefix") ||
         (given.Has("--namespace") &&
          (given.Has("--listen-client-urls") || given.Has("--listen-client-http-urls") ||
           given.Has("--listen-proxy-protocol-urls")));
}

StatusOr<std::string> InFrontOfEtcd(const GivenFlags& given, const std::vector<api::Url>& endpoints,
                                    const api::Url& listener) {
  // The name and the socket files collide with neither etcd nor another such voter on the host.
  const std::string name = fmt::format("attached-{}", listener.port);
  const std::string peer = fmt::format("unix://{}-peer.sock", name);
  const std::string voter =
      "coppice-voter" + AttachFlags(given, endpoints) + ShellFlag("--listen-peer-urls", peer);
  if (!NeedsProxy(given)) {
    COPPICE_ASSIGN_OR_RETURN(const std::string listeners, VoterListeners(given, listener));
    return fmt::format(
        "In front of etcd, run this. The voter keeps a copy of etcd's data on disk.\n  {}{}{}{}\n",
        voter, given.Has("--name") ? "" : ShellFlag("--name", name), listeners, VoterFlags(given));
  }
  return fmt::format(
      "In front of etcd, run both of these. The voter keeps a copy of etcd's data on disk.\n"
      "  {0} --name={1} --listen-client-urls=unix://{1}-client.sock{2}\n"
      "  coppice-proxy --upstream={3}{4}{5}\n",
      voter, name,
      VoterFlags(given, {"--advertise-", "--auto-tls", "--cert-file", "--client-", "--key-file",
                         "--listen-", "--name", "--proxy-protocol-", "--trusted-ca-file"}),
      peer, ProxyListener(given, listener),
      FlagsWithoutPeerTls(given, {"--upstream", "--discovery-srv", "--discovery-srv-name"}));
}

}  // namespace

StatusOr<std::string> EquivalentCommands(const GivenFlags& given) {
  COPPICE_ASSIGN_OR_RETURN(const std::vector<api::Url> endpoints, given.Endpoints());
  COPPICE_ASSIGN_OR_RETURN(const api::Url listener,
                           given.ListenerUrl("--listen-addr", ListenAddr(given)));
  COPPICE_ASSIGN_OR_RETURN(const std::string attached, InFrontOfEtcd(given, endpoints, listener));
  std::string text = "\n" + InCluster(given, endpoints, listener) + "\n" + attached;
  std::vector<std::string_view> ignored;
  for (const process::Setting& setting : given.settings()) {
    if (IsIgnoredGrpcProxyFlag(setting.flag) && setting.flag != "--data-dir") {
      ignored.emplace_back(setting.flag);
    }
  }
  if (ignored.empty()) return text;
  return fmt::format("{}\nLeft out because they have no effect: {}\n", text,
                     fmt::join(ignored, ", "));
}

}  // namespace coppice::proxy
