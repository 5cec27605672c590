// Where a proxy loop sends writes. Pure.
#pragma once

#include <optional>

#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// Returns the leader, or else a node that knows one and forwards to it: a voter if possible.
// `avoid` has just refused or lost the write, and is chosen only if no other backend is ready.
std::optional<BackendId> ChooseForWrite(const BackendTable& table,
                                        std::optional<BackendId> avoid = {});

// Whether the backend hangs while another leads a later term, so that its writes get no answer.
bool LeftBehind(const BackendTable& table, BackendId id);

}  // namespace coppice::proxy
