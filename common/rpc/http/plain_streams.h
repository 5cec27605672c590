#pragma once

#include "common/rpc/request_head.h"
#include "common/rpc/server.h"

namespace coppice::rpc {

class ServerCall;

// Plain HTTP clients over HTTP/2: they have the pages, and the calls by POST, that Http1Session has
// for them over HTTP/1.1. Such a stream's ServerCall has PlainMethod, whose messages are bytes of
// the body. Thread: the loop's.
const MethodSpec& PlainMethod();
// Whether a request without gRPC's content type is answered so.
bool IsPlain(const ServerCore& core, const RequestHead& head);
void StartPlain(ServerCall& call, const RequestHead& head, bool encrypted);
// Ends the call with an error in JSON, or with a reset if it is too late for that.
void FailPlain(ServerCall& call, const Status& status);

}  // namespace coppice::rpc
