#include "common/process/listen_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <set>

#include "common/api/namespace/overlap.h"
#include "common/base/printable.h"
#include "common/io/listen.h"
#include "common/process/listeners.h"

namespace coppice::process {
namespace {

// One URL for each socket that the process listens on.
std::vector<api::Url> SocketUrls(const CommonFlags& flags, const std::vector<api::Url>& peer_urls) {
  std::vector<api::Url> urls;
  for (const Binding& binding : ClientBindings(flags)) urls.push_back(binding.url);
  urls.insert(urls.end(), peer_urls.begin(), peer_urls.end());
  for (const Binding& binding : MetricsBindings(flags)) urls.push_back(binding.url);
  return urls;
}

}  // namespace

void ChooseIpStacks(CommonFlags& flags, const std::vector<api::Url>& peer_urls) {
  const std::vector<api::Url> urls = SocketUrls(flags, peer_urls);
  const auto is_v6 = [](const api::Url& url) { return url.Authority().starts_with('['); };
  for (const api::Url& url : urls) {
    if (!url.Wildcard() || url.port == 0) continue;
    const bool shared = std::any_of(urls.begin(), urls.end(), [&](const api::Url& other) {
      return other.port == url.port && is_v6(other) != is_v6(url);
    });
    if (shared) flags.listen.sockets.single_stack_ports.push_back(url.port);
  }
}

Status CheckDistinctListeners(const CommonFlags& flags, const std::vector<api::Url>& peer_urls) {
  const std::vector<api::Url> urls = SocketUrls(flags, peer_urls);
  for (const api::Url& url : urls) {
    const auto same = [&url](const api::Url& other) { return other.SameSocket(url); };
    if (std::count_if(urls.begin(), urls.end(), same) > 1) {
      return MakeStatus(StatusCode::kInvalidArgument,
                        fmt::format("{} is given twice: each --listen-* flag, and each default "
                                    "consistency, needs an address of its own",
                                    url.ToString()));
    }
  }
  return OkStatus();
}

std::set<std::string> NamespacesOf(const CommonFlags& flags) {
  std::set<std::string> namespaces;
  for (const auto* urls : {&flags.listen_client_urls, &flags.listen.client_http_urls,
                           &flags.listen.proxy_protocol_urls}) {
    for (const auto& [url, options] : *urls) {
      if (options.has_namespace()) namespaces.insert(options.key_namespace);
    }
  }
  return namespaces;
}

Status CheckNamespaces(const CommonFlags& flags) {
  const std::set<std::string> namespaces = NamespacesOf(flags);
  for (const std::string& outer : namespaces) {
    if (api::EndsWithSeparator(outer)) continue;
    for (const std::string& inner : namespaces) {
      if (!api::ContainsByAccident(outer, inner)) continue;
      return MakeStatus(
          StatusCode::kInvalidArgument,
          fmt::format("the namespace \"{0}\" contains the namespace \"{1}\", so its clients could "
                      "read and change the other's keys; end it with a separator, as in \"{0}/\", "
                      "and move its keys to that prefix",
                      Printable(outer), Printable(inner)));
    }
  }
  return OkStatus();
}

std::vector<std::string> NamespaceWarnings(const CommonFlags& flags) {
  std::vector<std::string> warnings;
  for (const std::string& each : NamespacesOf(flags)) {
    if (api::EndsWithSeparator(each)) continue;
    warnings.push_back(
        fmt::format("the namespace \"{0}\" does not end with a separator, so it contains any "
                    "namespace such as \"{0}2\" that another node serves; prefer \"{0}/\" for new "
                    "data",
                    Printable(each)));
  }
  return warnings;
}

Status CheckListening(const CommonFlags& flags, const std::vector<api::Url>& peer_urls) {
  std::vector<std::unique_ptr<io::ListenSocket>> bound;
  for (const api::Url& url : SocketUrls(flags, peer_urls)) {
    COPPICE_ASSIGN_OR_RETURN(auto socket,
                             io::ListenSocket::Open(url.Address(), flags.listen.sockets));
    bound.push_back(std::move(socket));
  }
  return OkStatus();
}

}  // namespace coppice::process
