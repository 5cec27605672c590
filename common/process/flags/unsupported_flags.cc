#include "common/process/flags/unsupported_flags.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

bool IsHarmless(const UnsupportedFlag& flag, std::string_view value) {
  const std::vector<std::string> harmless = SplitListValue(flag.harmless);
  return std::any_of(harmless.begin(), harmless.end(),
                     [value](const std::string& known) { return SameFlagValue(known, value); });
}

}  // namespace

// The messages leave the value out, because some values are credentials.
void AddRefusedFlags(CommandLine& line, std::span<const UnsupportedFlag> flags) {
  for (const UnsupportedFlag& flag : flags) {
    line.Fallback(flag.name, [&flag](const std::string& value) {
      return IsHarmless(flag, value) ? std::string() : fmt::format("not supported: {}", flag.why);
    });
  }
}

void AddIgnoredFlags(CommandLine& line, std::span<const UnsupportedFlag> flags) {
  for (const UnsupportedFlag& flag : flags) {
    line.Fallback(flag.name, [&flag, &line](const std::string& value) -> std::string {
      if (!IsHarmless(flag, value)) {
        line.warnings().push_back(fmt::format("{} has no effect: {}", flag.name, flag.why));
      }
      return {};
    });
  }
}

}  // namespace coppice::process
