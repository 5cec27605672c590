#include "client/ctl/history/times.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "client/ctl/text.h"
#include "common/base/duration.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::ctl {
namespace {

bool ParseDateAndTime(std::string_view text, Micros& time) {
  std::string plain = absl::StrReplaceAll(absl::AsciiStrToUpper(ToAbsl(text)),
                                          {{"UTC", "Z"}, {"GMT", "Z"}, {"T", " "}, {",", "."}});
  // Other names of zones are ambiguous, but Go prints one after the offset.
  const std::size_t name = text.find_last_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ");
  if (name != std::string_view::npos && name >= 5 && text[name] == ' ' &&
      (text[name - 5] == '+' || text[name - 5] == '-')) {
    plain.resize(std::min(plain.size(), name));
  }
  absl::Time parsed;
  for (const char* const format : {"%Y-%m-%d %H:%M:%E*S %Ez", "%Y-%m-%d %H:%M %Ez"}) {
    if (!absl::ParseTime(format, plain, &parsed, nullptr)) continue;
    time = absl::ToUnixMicros(parsed);
    return true;
  }
  return false;
}

}  // namespace

Micros WallClock() {
  return absl::ToUnixMicros(absl::Now());
}

bool ParseTime(std::string_view text, Micros now, Micros& time) {
  Micros ago = 0;
  // A bare number could be meant as a revision.
  if (text == "now" || (text != "0" && ParseDuration(text, ago))) {
    time = now - ago;
  } else if (!ParseDateAndTime(text, time)) {
    return false;
  }
  return time > 0 && time <= mvcc::kStampTimeMax;
}

bool ParseTimeRange(std::string_view text, Micros now, Micros& from, Micros& to) {
  const std::size_t dots = text.find("..");
  return dots != std::string_view::npos && ParseTime(text.substr(0, dots), now, from) &&
         ParseTime(text.substr(dots + 2), now, to);
}

Outcome ReadTime(std::string_view text, Micros& time) {
  if (ParseTime(text, WallClock(), time)) return {};
  return BadArgs(
      fmt::format("{} is not a time: give one with its zone, such as 2027-01-03T14:05:00Z, or an "
                  "age such as 10m or 48h",
                  Quote(text)));
}

std::string TimeText(Micros time) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%E6SZ", absl::FromUnixMicros(time), absl::UTCTimeZone());
}

void AddTimeFlag(FlagSet& flags, std::string name, std::string* value, const std::string& help) {
  flags.Text(std::move(name), value, help + " (RFC 3339, or an age such as 10m)");
  flags.Trim();
  flags.RequireSingleValue();
}

Outcome FindRevisionAt(Session& session, Micros time, Revision& revision, bool lower_bound) {
  RevisionAtRequest request;
  request.set_time_us(time);
  request.set_lower_bound(lower_bound);
  const auto result = session.client().RevisionAt(request);
  revision = result.reply.revision();
  return result.ok() ? Outcome() : ExplainMissingStamps(result.status, session.Report(result));
}

Outcome FindRevisionAt(Session& session, std::string_view time, Revision& revision) {
  Micros parsed = 0;
  if (Outcome failed = ReadTime(time, parsed)) return failed;
  return FindRevisionAt(session, parsed, revision);
}

Outcome ExplainMissingStamps(const Status& status, Outcome failed) {
  if (status.code() != StatusCode::kUnimplemented) return failed;
  return Error("the server has no stamps; they need Coppice");
}

}  // namespace coppice::ctl
