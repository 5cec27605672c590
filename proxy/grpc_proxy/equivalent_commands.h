#pragma once

#include <string>

#include "common/base/status.h"
#include "proxy/grpc_proxy/given_flags.h"

namespace coppice::proxy {

// Returns the text that shows how to replace a grpc-proxy with these flags: in a Coppice cluster,
// and in front of etcd. Each command is one line for a POSIX shell, indented by two spaces.
// --cert, --key and --cacert become the flags for attaching, and never peer credentials.
// InvalidArgument: an address does not parse. Thread: any.
StatusOr<std::string> EquivalentCommands(const GivenFlags& given);

}  // namespace coppice::proxy
