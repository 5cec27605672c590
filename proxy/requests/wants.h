#pragma once

#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/base/status.h"
#include "proxy/routing/read_chooser.h"

// These functions say what a request needs of a backend, and what happens if there is none. Pure.
namespace coppice::proxy {

// Whether the request changes nothing, so that any backend may serve it.
bool IsRead(const api::MethodInfo& info, const api::Request& request);

Want WantOf(api::Route route, const api::Request& request, bool read);
// How long a request waits for a backend if it does not wait until its deadline.
Micros HurriedWait(const Want& want);
Status NoBackendFor(const Want& want);

}  // namespace coppice::proxy
