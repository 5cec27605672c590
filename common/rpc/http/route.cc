#include "common/rpc/http/route.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"

namespace coppice::rpc {
namespace {

std::string QuoteHeader(std::string_view value) {
  constexpr std::size_t kShownMax = 256;
  return fmt::format("\"{}\"", absl::CHexEscape(ToAbsl(value.substr(0, kShownMax))));
}

void RefuseRoute(int status, std::string message, HttpRoute& route) {
  route.response = {status, "text/plain; charset=utf-8", std::move(message)};
  route.headers.emplace_back("X-Content-Type-Options", "nosniff");
}

// Only a preflight's response needs the metadata keys, so the others stay short.
std::string AllowedHeaders(const MetadataKeys& keys, const RouteInput& input) {
  std::string allowed = "accept, content-type, authorization";
  if (input.method != "OPTIONS") return allowed;
  for (const std::string_view name : keys.names) {
    if (!name.empty()) allowed += fmt::format(", {0}, grpc-metadata-{0}", name);
  }
  return allowed;
}

// Returns false if the request is refused.
bool CheckAccess(const HttpAccess& access, const MetadataKeys& keys, const RouteInput& input,
                 HttpRoute& route) {
  // Under TLS, a browser's certificate check already defeats DNS rebinding.
  if (!input.encrypted && !access.AllowsHost(input.host)) {
    RefuseRoute(421,
                fmt::format("host {} is not allowed: add it to --host-whitelist, or use TLS\n",
                            QuoteHeader(input.host)),
                route);
    return false;
  }
  if (access.checks_origins()) {
    route.headers.emplace_back("Vary", "Origin");
    if (input.origin.empty()) return true;
    // Omitting the CORS headers is not enough: browsers send a text/plain POST or a WebSocket
    // handshake without a preflight.
    if (!access.AllowsOrigin(input.origin, input.host, input.encrypted)) {
      RefuseRoute(
          403,
          fmt::format("origin {} is not allowed: add it to --cors\n", QuoteHeader(input.origin)),
          route);
      return false;
    }
  }
  route.headers.emplace_back("Access-Control-Allow-Headers", AllowedHeaders(keys, input));
  route.headers.emplace_back("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
  route.headers.emplace_back("Access-Control-Allow-Origin",
                             access.checks_origins() ? input.origin : "*");
  if (!input.origin.empty() && !keys.exposed_trailers.empty()) {
    route.headers.emplace_back("Access-Control-Expose-Headers", keys.exposed_trailers);
  }
  return true;
}

// TLS defeats DNS rebinding, and with authentication the page has no credentials. Returns false if
// the request is refused. The refusal does not suggest --host-whitelist, which would lock out the
// programs and health checks that use other names.
bool CheckRebinding(const ServerOptions& options, const RouteInput& input, HttpRoute& route) {
  if (input.encrypted || !options.http_access->MayBeRebound(input.origin, input.host) ||
      (options.auth_enabled && options.auth_enabled())) {
    return true;
  }
  RefuseRoute(403,
              fmt::format("origin {} is not allowed, because its name is in none of this node's "
                          "URLs: use an IP address, or add the origin to --cors\n",
                          QuoteHeader(input.origin)),
              route);
  if (options.http_access->metrics_port && options.transcoder != nullptr) {
    // The status page shows only errors in JSON.
    const Status status = MakeStatus(StatusCode::kPermissionDenied, route.response.body);
    route.response = {403, "application/json", options.transcoder->ErrorText(status, false)};
  }
  return false;
}

// The status page may load only from its own origin, run no inline script and be in no frame.
void AddStatusPageHeaders(HttpRoute& route) {
  route.headers.emplace_back(
      "Content-Security-Policy",
      "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
      "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
      "require-trusted-types-for 'script'");
  route.headers.emplace_back("X-Content-Type-Options", "nosniff");
  route.headers.emplace_back("Cache-Control", "no-store");
}

// An endpoint that is configured with a final slash leads to "//v3/kv/range". Browsers read a
// backslash as a slash, so a path with one could redirect to another host.
bool NeedsRedirect(std::string_view path) {
  return path.starts_with('/') && path.find("//") != std::string_view::npos &&
         path.find_first_of("\\\t") == std::string_view::npos;
}

void RedirectRoute(HttpRoute& route) {
  std::string location = route.path;
  const auto slashes = [](char a, char b) { return a == '/' && b == '/'; };
  location.erase(std::unique(location.begin(), location.end(), slashes), location.end());
  if (!route.query.empty()) location.append("?").append(route.query);
  route.response.status = 307;
  route.headers.emplace_back("Location", std::move(location));
}

}  // namespace

std::size_t HttpRoute::held_bytes() const {
  std::size_t bytes = path.size() + query.size() + response.body.size();
  for (const auto& header : headers) {
    bytes += sizeof(header) + header.first.size() + header.second.size();
  }
  return bytes;
}

HttpRoute RouteRequest(const ServerOptions& options, const RouteInput& input) {
  HttpRoute route;
  route.path = input.target.substr(0, input.target.find('?'));
  route.query = input.target.substr(std::min(route.path.size() + 1, input.target.size()));
  if (options.http_access && !CheckRebinding(options, input, route)) return route;
  const bool client_port = options.http_access && !options.http_access->metrics_port;
  if (client_port) {
    if (!CheckAccess(*options.http_access, options.keys, input, route) || input.method == "OPTIONS")
      return route;
  }
  if (route.path == "/ui" || route.path.starts_with("/ui/")) AddStatusPageHeaders(route);
  Transcoder* const transcoder = options.transcoder;
  if (NeedsRedirect(route.path)) {
    RedirectRoute(route);
  } else if (client_port && !options.http_access->serves_gateway && transcoder != nullptr &&
             (input.method == "POST" || !transcoder->MethodOf(route.path).empty())) {
    RefuseRoute(404, "404 page not found: this node runs with --enable-grpc-gateway=false\n",
                route);
  } else if (client_port && input.has_common_name && options.auth_enabled &&
             options.auth_enabled() && transcoder != nullptr &&
             !transcoder->MethodOf(route.path).empty()) {
    RefuseRoute(400,
                "CommonName of client sending a request against gateway will be ignored and not "
                "used as expected\n",
                route);
  } else if (transcoder != nullptr && input.method == "POST") {
    route.kind = HttpRoute::Kind::kCall;
  } else if (transcoder != nullptr && !transcoder->MethodOf(route.path).empty()) {
    // Any web page may read from a WebSocket, and a metrics port has no list of origins.
    const bool upgrades = client_port || !options.http_access;
    if (upgrades && input.websocket && input.method == "GET") {
      route.kind = HttpRoute::Kind::kWebSocket;
      return route;
    }
    const Status status = MakeStatus(StatusCode::kUnimplemented, "Method Not Allowed");
    route.response = {405, "application/json", transcoder->ErrorText(status, false)};
    route.headers.emplace_back("Allow", "POST");
  } else if (input.method == "GET" || input.method == "HEAD") {
    route.kind = HttpRoute::Kind::kPage;
  } else {
    RefuseRoute(405, "only GET is answered here\n", route);
    route.headers.emplace_back("Allow", "GET, HEAD");
  }
  return route;
}

}  // namespace coppice::rpc
