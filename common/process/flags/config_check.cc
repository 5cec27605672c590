#include "common/process/flags/config_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <string>
#include <string_view>

#include "common/api/wire/validate.h"
#include "common/base/printable.h"
#include "common/process/flags/peer_trust.h"
#include "common/process/listen_check.h"
#include "common/tls/validity.h"

namespace coppice::process {
namespace {

// Only --listen-client-urls may open all keys beside a namespace. The other flags add a protocol
// for the same clients, and it is easy to assume that they inherit the namespace.
Status CheckConfinement(std::string_view flag, const std::vector<api::ListenUrl>& added,
                        const CommonFlags& flags) {
  const auto confined = [](const api::ListenUrl& listen) {
    return listen.default_consistency.has_namespace();
  };
  const auto open = std::ranges::find_if_not(added, confined);
  if (open == added.end() || !std::ranges::all_of(flags.listen_client_urls, confined)) {
    return OkStatus();
  }
  return MakeStatus(
      StatusCode::kInvalidArgument,
      fmt::format("{}: {} would serve all keys, although each of --listen-client-urls has a "
                  "namespace; add ?namespace=PREFIX to it, or move it to --listen-client-urls if "
                  "it is meant to serve all keys",
                  flag, open->url.ToString()));
}

Status CheckZoneSync(const CommonFlags& flags, NodeRole role) {
  if (role != NodeRole::kVoter && !flags.zone.empty()) return OkStatus();
  for (const auto* listeners : {&flags.listen_client_urls, &flags.listen.client_http_urls,
                                &flags.listen.proxy_protocol_urls}) {
    for (const auto& [url, options] : *listeners) {
      if (!options.syncs_in_zone) continue;
      return MakeStatus(
          StatusCode::kInvalidArgument,
          fmt::format("{}: sync=zone {}, or leave the option out", url.ToString(),
                      role == NodeRole::kVoter ? "is not for voters; use it on a learner or proxy"
                                               : "needs a zone; set --zone"));
    }
  }
  return OkStatus();
}

std::string DescribeListeners(std::string_view kind, const std::vector<api::ListenUrl>& listeners,
                              const TlsFlags& tls) {
  std::string text;
  for (const auto& [url, options] : listeners) {
    text += fmt::format("# {} {} serves {}, and requires {} certificate.\n", kind, url.ToString(),
                        options.has_namespace()
                            ? fmt::format("the namespace \"{}\"", Printable(options.key_namespace))
                            : "all keys",
                        url.tls && tls.client.clients_need_certificate ? "a" : "no");
  }
  return text;
}

// What follows from several flags together.
std::string DescribeEffects(const CommonFlags& flags) {
  return DescribeListeners("The client listener", flags.listen_client_urls, flags.tls) +
         DescribeListeners("The HTTP listener", flags.listen.client_http_urls, flags.tls) +
         DescribeListeners("The PROXY protocol listener", flags.listen.proxy_protocol_urls,
                           flags.tls) +
         fmt::format("# Peers {} authenticated.\n# The memory limit is {}.\n",
                     AuthenticatesPeers(flags) ? "are" : "are not",
                     FormatMiB(flags.memory.flags.limit)) +
         fmt::format("# Transactions are limited to {}.\n", DescribeTxnLimits(flags));
}

}  // namespace

std::string DescribeTxnLimits(const CommonFlags& flags) {
  const int ops_max = flags.limits.txn_ops_max;
  return fmt::format("{} operations, and to {} in all nested transactions", ops_max,
                     api::NestedOpsMax(ops_max));
}

std::optional<int> FinishParsing(const CommandLine& line, const CommonFlags& flags, NodeRole role,
                                 const std::vector<api::Url>& listen_peer_urls) {
  const ListenFlags& listen = flags.listen;
  Status status = CheckDistinctListeners(flags, listen_peer_urls);
  status.Update(CheckNamespaces(flags));
  status.Update(CheckConfinement("--listen-client-http-urls", listen.client_http_urls, flags));
  status.Update(
      CheckConfinement("--listen-proxy-protocol-urls", listen.proxy_protocol_urls, flags));
  status.Update(CheckZoneSync(flags, role));
  if (!status.ok()) return FlagError(status);
  if (!line.only_checks()) return std::nullopt;
  std::fputs((line.DescribeSettings() + DescribeEffects(flags)).c_str(), stdout);
  std::fflush(stdout);
  std::vector<std::string> warnings = NamespaceWarnings(flags);
  warnings.insert(warnings.begin(), flags.warnings.begin(), flags.warnings.end());
  for (const auto* filter : {&flags.tls.client_filter, &flags.tls.peer_filter}) {
    for (const tls::Finding& finding : tls::CheckValidity(*filter)) {
      if (!finding.text.empty()) warnings.push_back(finding.text);
    }
  }
  for (const std::string& warning : warnings) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  return 0;
}

}  // namespace coppice::process
