#pragma once

#include <string_view>

#include "common/base/status.h"
#include "common/process/flags/command_line.h"
#include "proxy/flags.h"
#include "proxy/grpc_proxy/given_flags.h"

// The flags of `etcd grpc-proxy start`, 3.4 to 3.7 (docs/reference/grpc-proxy.md). Thread: main's.
namespace coppice::proxy {

// Adds those that the common flags lack, so call it after registering these.
void AddGrpcProxyFlags(process::CommandLine& line, ProxyOptions& options);

// After parsing: translates grpc-proxy's listener flags, and checks the resolver's.
Status ApplyGrpcProxyFlags(const GivenFlags& given, ProxyOptions& options);

// Whether an address is given by one of grpc-proxy's flags, which marks a copied command.
bool HasGrpcProxyAddress(const GivenFlags& given);

// For a copied command. grpc-proxy does not apply --max-concurrent-streams to gRPC, so its clients
// may have more streams than that, and would block here.
void IgnoreStreamLimit(const GivenFlags& given, process::CommandLine& line, ProxyOptions& options);

// Whether `flag` has no effect in a copied command.
bool IsIgnoredGrpcProxyFlag(std::string_view flag);

}  // namespace coppice::proxy
