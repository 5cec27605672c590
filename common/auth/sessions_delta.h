#pragma once

#include <string>
#include <string_view>

#include "common/auth/sessions.h"

// The difference between two versions of the sessions (docs/internals/formats.md). A tick renews
// every session in use, so both ends predict that busy sessions stay busy, and that idle ones stay
// idle until they expire. A delta lists only the exceptions. Pure. Thread: any.
namespace coppice::auth {

std::string EncodeSessionsDelta(const Sessions& base, const Sessions& sessions);
// `sessions` must be empty. Returns false if the delta is malformed.
bool DecodeSessionsDelta(std::string_view bytes, const Sessions& base, Sessions& sessions);

}  // namespace coppice::auth
