#include "common/process/flags/listen_flags.h"

namespace coppice::process {

void ListenFlags::Add(CommandLine& line) {
  line.Urls("--listen-client-http-urls", client_http_urls,
            "Addresses that serve the JSON gateway, /health and /metrics, but not gRPC");
  line.Switch("--socket-reuse-port", sockets.reuse_port,
              "Set SO_REUSEPORT, which lets several processes listen on one port");
  line.Switch("--socket-reuse-address", reuse_address,
              "Set SO_REUSEADDR; listeners have it without this flag too");
  line.Switch("--ui-allow-anonymous", ui_allow_anonymous,
              "Show the status page's data without a login while authentication is enabled");
}

}  // namespace coppice::process
