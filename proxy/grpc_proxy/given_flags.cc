#include "proxy/grpc_proxy/given_flags.h"

#include <fmt/format.h>

#include "common/base/printable.h"
#include "common/process/flags/flag_values.h"

namespace coppice::proxy {
namespace {

std::string WithScheme(std::string_view address, bool tls) {
  if (address.find(":/") != std::string_view::npos) return std::string(address);
  return fmt::format("{}://{}{}", tls ? "https" : "http", address.starts_with(':') ? "0.0.0.0" : "",
                     address);
}

}  // namespace

std::string GivenFlags::Value(std::string_view flag) const {
  return process::LastValueOf(settings_, flag);
}

bool GivenFlags::IsOn(std::string_view flag) const {
  return process::ParseBoolValue(Value(flag)).value_or(false);
}

StatusOr<api::Url> GivenFlags::ListenerUrl(std::string_view flag, std::string_view text) const {
  const bool tls =
      Has("--cert-file") || Has("--key-file") || Has("--trusted-ca-file") || IsOn("--auto-tls");
  return api::ParseUrl(flag, WithScheme(text, tls));
}

StatusOr<std::vector<api::Url>> GivenFlags::Endpoints() const {
  std::string list;  // grpc-proxy accumulates a repeated flag
  for (const process::Setting& setting : settings_) {
    if (setting.flag == "--endpoints") list += (list.empty() ? "" : ",") + setting.value;
  }
  std::vector<std::string> addresses = process::SplitListValue(list);
  if (addresses.empty()) addresses = {"127.0.0.1"};
  std::vector<api::Url> urls;
  for (const std::string& address : addresses) {
    const std::string text =
        WithScheme(address, HasEtcdCredentials() || IsOn("--insecure-skip-tls-verify"));
    StatusOr<api::Url> url = api::ParseUrl("--endpoints", text);
    if (!url.ok()) {
      if (auto with_port = api::ParseUrl("--endpoints", text + ":2379"); with_port.ok()) {
        url = std::move(with_port);
      }
    }
    // A comma in a password ends the address early, so only the whole list's error hides it.
    if (!url.ok() && WithoutPassword(list) != list) return api::ParseUrls("--endpoints", list);
    COPPICE_ASSIGN_OR_RETURN(urls.emplace_back(), std::move(url));
  }
  return urls;
}

}  // namespace coppice::proxy
