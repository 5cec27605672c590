#pragma once

#include <string>
#include <string_view>

#include "common/auth/rules.h"

// The payload of a kAuthRules frame, with which a voter or learner keeps a proxy's rules up to date
// (docs/internals/formats.md). It has no password hashes. Pure. Thread: any.
namespace coppice::auth {

// Returns what has changed since `sent`, which is what this connection was sent last, or null. The
// delta names its base, and applies to no other version.
std::string EncodeRulesDelta(const Rules* sent, const Rules& rules);

// ReceivedRules is what a proxy remembers of one connection.
struct ReceivedRules {
  RulesPtr base{};  // the result of its last delta
};

// Takes a delta, and replaces `newest`, which may be null, unless those rules are
// at least as new. Returns false, and changes nothing, if the delta is malformed or does not
// follow the connection's last one.
bool ApplyRulesUpdate(std::string_view payload, RulesPtr& newest, ReceivedRules& connection);

}  // namespace coppice::auth
