#pragma once

#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/base/status.h"
#include "proxy/routing/read_chooser.h"

// These functions say what a request needs of a backend, and what happens if there is none. Pure.
namespace coppice::proxy {

Want WantOf(api::Route route, const api::Request& request, bool read);
// How long a request waits for a backend if it does not wait until its deadline.
Micros HurriedWait(const Want& want);
Status NoBackendFor(const Want& want);

}  // namespace coppice::proxy
