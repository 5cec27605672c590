#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "common/rpc/http/http1_parser.h"
#include "common/rpc/http/plain_call.h"

namespace coppice::rpc {

// Validates an opening handshake (RFC 6455, section 4.2) and appends the headers of the response,
// whether that accepts or refuses it. Browsers cannot set Authorization on a WebSocket, so etcd's
// clients offer the subprotocols "Bearer, TOKEN" instead; this sets `token`. Thread: any.
Status AcceptWebSocket(const Http1Request& request, PlainCall::Fields& headers, std::string& token);

// Returns the value of the first cookie named `token`, or an empty one.
std::string_view TokenCookie(const Http1Request& request);

}  // namespace coppice::rpc
