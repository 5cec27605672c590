#pragma once

#include <string>
#include <string_view>

#include "client/ctl/flags.h"
#include "client/ctl/session.h"
#include "common/base/ids.h"

// Times on the command line. They count microseconds since 1970, in UTC.
namespace coppice::ctl {

Micros WallClock();
// Accepts a date and time with UTC or an offset, as RFC 3339, date(1), git and Go write them, a
// duration with a unit before `now`, and "now".
bool ParseTime(std::string_view text, Micros now, Micros& time);
// Accepts two times with ".." between them.
bool ParseTimeRange(std::string_view text, Micros now, Micros& from, Micros& to);
// Parses a flag's value by this machine's clock.
Outcome ReadTime(std::string_view text, Micros& time);
// 2027-01-03T14:05:00.000000Z
std::string TimeText(Micros time);

void AddTimeFlag(FlagSet& flags, std::string name, std::string* value, const std::string& help);

// Asks the cluster. `lower_bound` is as in RevisionAtRequest.
Outcome FindRevisionAt(Session& session, Micros time, Revision& revision, bool lower_bound = false);
Outcome FindRevisionAt(Session& session, std::string_view time, Revision& revision);
// Explains the errors that a node without stamps gives, and otherwise returns `failed`.
Outcome ExplainMissingStamps(const Status& status, Outcome failed);

}  // namespace coppice::ctl
