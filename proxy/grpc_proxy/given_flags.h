#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/process/flags/config_file.h"

namespace coppice::proxy {

// GivenFlags reads a parsed command line as grpc-proxy would. Thread: main's.
class GivenFlags {
 public:
  explicit GivenFlags(std::vector<process::Setting> settings) : settings_(std::move(settings)) {}

  const std::vector<process::Setting>& settings() const { return settings_; }
  // The last value; empty if there is none.
  std::string Value(std::string_view flag) const;
  bool Has(std::string_view flag) const { return !Value(flag).empty(); }
  bool IsOn(std::string_view flag) const;
  // Whether there is a flag for grpc-proxy's own connection to etcd's client port, with TLS.
  bool HasEtcdCredentials() const { return Has("--cert") || Has("--key") || Has("--cacert"); }

  // Parses an address of grpc-proxy's listener. Without a scheme, it has TLS if any flag supplies
  // a certificate.
  StatusOr<api::Url> ListenerUrl(std::string_view flag, std::string_view text) const;
  // All --endpoints, or grpc-proxy's default.
  StatusOr<std::vector<api::Url>> Endpoints() const;

 private:
  std::vector<process::Setting> settings_;
};

}  // namespace coppice::proxy
