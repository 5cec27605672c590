#include "common/base/duration.h"

#include <string>

#include "absl/strings/str_replace.h"
#include "absl/time/time.h"
#include "common/base/status.h"

namespace coppice {
namespace {

bool ParseGoDuration(std::string_view text, absl::Duration& out) {
  // Go also accepts the micro sign and the Greek mu, which Abseil does not.
  return absl::ParseDuration(ToAbsl(text), &out) ||
         absl::ParseDuration(absl::StrReplaceAll(ToAbsl(text), {{"\u00b5", "u"}, {"\u03bc", "u"}}),
                             &out);
}

// Go has no unit for days. Ours is 24 hours, and comes before any other, as in "1d12h".
bool ParseDurationWithDays(std::string_view text, absl::Duration& out) {
  const std::size_t unit = text.find_first_not_of("+.0123456789");
  if (unit == std::string_view::npos || text[unit] != 'd') return ParseGoDuration(text, out);
  absl::Duration hours;
  if (!ParseGoDuration(std::string(text.substr(0, unit)) + "h", hours)) return false;
  // The prefix rules out a second sign, and a number without a unit.
  if (!ParseGoDuration("0s" + std::string(text.substr(unit + 1)), out)) return false;
  out += 24 * hours;
  return true;
}

}  // namespace

bool ParseDuration(std::string_view text, Micros& out, Micros max) {
  absl::Duration parsed;
  const bool valid = ParseDurationWithDays(text, parsed);
  if (!valid || parsed < absl::ZeroDuration()) return false;
  const Micros micros = absl::ToInt64Microseconds(parsed);  // Saturates, also for "inf".
  if (micros > max) return false;
  out = micros;
  return true;
}

}  // namespace coppice
