#pragma once

#include <string>
#include <string_view>

#include "common/auth/rules.h"

// The payload of a kAuthRules frame, with which a voter or learner keeps a proxy's rules up to date
// (docs/internals/formats.md). It has no password hashes. In both encoders, `sent` is what this
// connection was sent last, or null. Pure. Thread: any.
namespace coppice::auth {

// Returns only what has changed. The delta names its base, and applies to no other version.
std::string EncodeRulesDelta(const Rules* sent, const Rules& rules);

// Returns the update for a proxy before kFleetVersion. It lists a changed table completely, but
// only names the entries that have not changed, so it fits any version from `sent` to `rules`. The
// proxy may have got one of those over another connection.
std::string EncodeRulesUpdate(const Rules* sent, const Rules& rules);

bool IsRulesDelta(std::string_view payload);

// ReceivedRules is what a proxy remembers of one connection.
struct ReceivedRules {
  Index index{};    // the Rules::index of its last update
  RulesPtr base{};  // the rules at that index, if the backend sends deltas
};

// Takes an update of either kind, and replaces `newest`, which may be null, unless those rules are
// at least as new. Returns false, and changes nothing, if the update is malformed or does not
// follow the connection's last one.
bool ApplyRulesUpdate(std::string_view payload, RulesPtr& newest, ReceivedRules& connection);

}  // namespace coppice::auth
