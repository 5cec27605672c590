#pragma once

#include <string>
#include <string_view>

#include "common/auth/rules.h"

// The payload of a kAuthRules frame, with which a voter or learner keeps a proxy's rules up to date
// (docs/internals/formats.md). It has no password hashes. Pure. Thread: any.
namespace coppice::auth {

// `sent` is what this connection was sent last, or null. Entries that have not changed since are
// only named, so the update fits any version from `sent` to `rules`. The proxy may have got one of
// those over another connection.
std::string EncodeRulesUpdate(const Rules* sent, const Rules& rules);

// Replaces `rules`, which may be null, unless they are at least as new as the update. Returns false
// if the update is malformed. Otherwise sets `*sent`, if given, to the update's Rules::index.
bool ApplyRulesUpdate(std::string_view payload, RulesPtr& rules, Index* sent = nullptr);

}  // namespace coppice::auth
