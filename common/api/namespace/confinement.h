#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/api/limits.h"
#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/base/listener_default.h"
#include "common/base/status.h"

// What a listener with a namespace does with each method (ADR 0062). Thread: the loop's.
namespace coppice::api {

enum class Confinement : std::uint8_t {
  kUndecided,  // refused, and a test fails
  kNoKeys,     // passes unchanged
  kByEdge,     // ConfineRequest and ConfineResponse handle its keys
  kByHandler,  // its StreamHandler does
  kRefused,    // it is about the whole key space
};
Confinement ConfinementOf(Method method);

// Returns why the listener does not serve the method at all, or OK.
Status CheckServed(const ListenerDefault& listener, const MethodInfo& info);

// Makes a unary request name full keys, by pointing it to `memory`, or returns why it is refused.
Status ConfineRequest(const Limits& limits, Request& request, std::string& memory);
// Returns a replier that passes on only what is inside the namespace, without the prefix. The
// request's listener outlives it.
std::unique_ptr<Replier> ConfineResponse(const Request& request, std::unique_ptr<Replier> replier);

}  // namespace coppice::api
