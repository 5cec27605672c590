#include "common/process/flags/access_flags.h"

#include <algorithm>

#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

constexpr AccessFlag kAccessFlags[] = {
    {"--auth-max-staleness", EmptyIsError::kInArguments, "0s"},
    {"--auto-tls", EmptyIsError::kNowhere, "false"},
    {"--cert-file"},
    {"--cipher-suites"},
    {"--client-cert-allowed-cn", EmptyIsError::kInArguments, "", "--cert-file"},
    {"--client-cert-allowed-hostname", EmptyIsError::kInArguments, "", "--cert-file"},
    {"--client-cert-auth", EmptyIsError::kNowhere, "false"},
    {"--client-crl-file", EmptyIsError::kInArguments, "", "--cert-file"},
    {"--cors", EmptyIsError::kNowhere, "*"},
    {"--enable-grpc-gateway", EmptyIsError::kNowhere, "true"},
    {"--host-whitelist", EmptyIsError::kInArguments, "*"},
    {"--limits-file", EmptyIsError::kInArguments},
    {"--listen-cipher-suites"},
    {"--listen-client-http-urls"},
    {"--listen-client-urls"},
    {"--listen-proxy-protocol-urls"},
    {"--namespace", EmptyIsError::kEverywhere},
    {"--peer-auto-tls", EmptyIsError::kNowhere, "false"},
    {"--peer-cert-allowed-cn", EmptyIsError::kInArguments, "", "--peer-cert-file"},
    {"--peer-cert-allowed-hostname", EmptyIsError::kInArguments, "", "--peer-cert-file"},
    {"--peer-cert-file"},
    {"--peer-client-cert-auth", EmptyIsError::kInArguments, "false", "--peer-cert-file"},
    {"--peer-crl-file", EmptyIsError::kInArguments, "", "--peer-cert-file"},
    {"--peer-secret-file", EmptyIsError::kEverywhere},
    {"--peer-trusted-ca-file", EmptyIsError::kInArguments, "", "--peer-cert-file"},
    {"--proxy-protocol-trusted-networks"},
    {"--tls-min-version", EmptyIsError::kNowhere, "TLS1.2"},
    {"--trusted-ca-file", EmptyIsError::kInArguments, "", "--cert-file"},
};

}  // namespace

std::span<const AccessFlag> AllAccessFlags() {
  return kAccessFlags;
}

const AccessFlag* FindAccessFlag(std::string_view name) {
  const auto* const found = std::ranges::find(kAccessFlags, name, &AccessFlag::name);
  return found == std::end(kAccessFlags) ? nullptr : found;
}

bool RestrictsAccess(std::string_view flag, std::string_view value) {
  const AccessFlag* const access = FindAccessFlag(flag);
  if (access == nullptr || SplitListValue(value).empty()) return false;
  // The default listener is on localhost, so no address is narrower.
  if (flag.ends_with("-urls")) return value.find("namespace=") != std::string_view::npos;
  return !SameFlagValue(access->open, value);
}

}  // namespace coppice::process
