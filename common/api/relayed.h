#pragma once

#include <cstddef>
#include <memory>
#include <string_view>

#include "common/api/high_water_marks.h"
#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/io/loop.h"

// What a process learns from the responses that it relays from other nodes.
namespace coppice::api {

// Returns the size of the header field at the start of `response`; 0 if there is none.
std::size_t ReadResponseHeader(Method method, std::string_view response, ResponseHeader& out);

// Raises the marks for a successful Compact or change to users and roles. Ignores other requests.
void MarkSuccess(Method method, std::string_view request, io::Loop& loop, HighWaterMarks& marks);

// Returns a replier that raises the marks to the response to `request`, and passes it on.
std::unique_ptr<Replier> MarkResponse(const Request& request, io::Loop& loop, HighWaterMarks& marks,
                                      std::unique_ptr<Replier> replier);

}  // namespace coppice::api
