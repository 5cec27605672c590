#pragma once

#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/process/flags/flags.h"
#include "common/rpc/server.h"

// Turns the URLs of the --listen-* flags into sockets, in the same way on every tier.
// Thread: the acceptor's.
namespace coppice::process {

// One socket. A flag that lists an address with and without TLS gets a single socket for both.
struct Binding {
  api::Url url;            // with TLS, if either URL has it
  int listener = 0;        // rpc::Call::listener() of its calls
  bool plain_too = false;  // clients choose whether to use TLS
};

// Those of --listen-client-urls, then those of --listen-client-http-urls.
std::vector<Binding> ClientBindings(const CommonFlags& flags);
std::vector<Binding> MetricsBindings(const CommonFlags& flags);

// Has `acceptor` listen. Returns the URLs with the ports bound, except those of
// --listen-client-http-urls, which are never advertised.
StatusOr<std::vector<api::Url>> Bind(rpc::Acceptor& acceptor, const std::vector<Binding>& bindings,
                                     const CommonFlags& flags);

// Returns the name of a learner or proxy without --name: the host's, and its first client port.
std::string DefaultName(const api::Url& listening);

}  // namespace coppice::process
