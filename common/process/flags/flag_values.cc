#include "common/process/flags/flag_values.h"

#include <fmt/format.h>

#include <charconv>
#include <cmath>
#include <cstdint>
#include <type_traits>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/duration.h"
#include "common/base/printable.h"
#include "common/base/status.h"
#include "common/base/stray_text.h"

namespace coppice::process {
namespace {

template <typename T>
std::optional<T> ParseGoInteger(std::string text) {
  std::erase(text, '_');
  if (text.starts_with('+')) text.erase(0, 1);
  const std::size_t first = text.starts_with('-') ? 1 : 0;
  int base = 10;
  if (text.size() > first + 1 && text[first] == '0') {
    const char letter = absl::ascii_tolower(text[first + 1]);
    base = 8;
    if (letter == 'x') base = 16;
    if (letter == 'b') base = 2;
    // The leading zero stays, so that no sign can follow the prefix.
    if ((base != 8 || letter == 'o') && text.size() > first + 2) text.erase(first + 1, 1);
  }
  T value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

}  // namespace

std::string_view TrimValue(std::string_view text) {
  return FromAbsl(absl::StripAsciiWhitespace(ToAbsl(text)));
}

template <typename T>
std::optional<T> ParseNumberValue(std::string_view text) {
  double real = 0;
  const bool is_real = absl::SimpleAtod(ToAbsl(text), &real) && !std::isnan(real);
  if constexpr (std::is_floating_point_v<T>) {
    if (is_real) return real;
  } else {
    if (const auto value = ParseGoInteger<T>(std::string(TrimValue(text)))) return value;
    constexpr double kExactMax = 0x1p53;  // Larger doubles have lost digits.
    const bool whole = is_real && std::abs(real) <= kExactMax && real == std::trunc(real);
    if (whole && std::in_range<T>(static_cast<std::int64_t>(real))) return static_cast<T>(real);
  }
  return std::nullopt;
}
template std::optional<int> ParseNumberValue(std::string_view);
template std::optional<std::int64_t> ParseNumberValue(std::string_view);
template std::optional<std::uint32_t> ParseNumberValue(std::string_view);
template std::optional<std::uint64_t> ParseNumberValue(std::string_view);
template std::optional<double> ParseNumberValue(std::string_view);

template <typename T>
std::optional<T> ParseSizeValue(std::string_view text) {
  if (const auto bytes = ParseNumberValue<T>(text)) return bytes;
  const std::string lower = absl::AsciiStrToLower(ToAbsl(TrimValue(text)));
  absl::string_view rest = lower;
  const bool in_bytes = absl::ConsumeSuffix(&rest, "b");
  const bool binary = absl::ConsumeSuffix(&rest, "i");
  if (rest.empty()) return std::nullopt;
  const std::size_t prefix = std::string_view("kmgt").find(rest.back());
  if (prefix == std::string_view::npos) {
    return in_bytes && !binary ? ParseNumberValue<T>(FromAbsl(rest)) : std::nullopt;
  }
  rest.remove_suffix(1);
  const double unit = std::pow(binary ? 1024.0 : 1000.0, static_cast<double>(prefix + 1));
  const std::optional<double> count = ParseNumberValue<double>(FromAbsl(rest));
  if (!count) return std::nullopt;
  // Rounding to the nearest byte makes 4.1MB exact, although no double equals 4.1.
  const double bytes = std::round(*count * unit);
  if (std::abs(bytes) >= 0x1p63) return std::nullopt;
  if (!std::in_range<T>(static_cast<std::int64_t>(bytes))) return std::nullopt;
  return static_cast<T>(bytes);
}
template std::optional<std::int64_t> ParseSizeValue(std::string_view);
template std::optional<std::uint64_t> ParseSizeValue(std::string_view);

std::optional<bool> ParseBoolValue(std::string_view text) {
  const std::string word = absl::AsciiStrToLower(ToAbsl(TrimValue(text)));
  if (bool value = false; absl::SimpleAtob(word, &value)) return value;
  if (word == "on" || word == "enable" || word == "+") return true;
  if (word == "off" || word == "disable" || word == "-") return false;
  if (const auto number = ParseNumberValue<std::int64_t>(word)) return *number > 0;
  return std::nullopt;
}

std::optional<Micros> ParseDurationOrNanos(std::string_view text) {
  Micros duration = 0;
  if (const auto nanos = ParseNumberValue<std::uint64_t>(text)) {
    if (*nanos == 0) return 0;
    duration = static_cast<Micros>(*nanos / 1000);
  } else if (!ParseDuration(TrimValue(text), duration)) {
    return std::nullopt;
  }
  // Zero often turns a feature off, so nothing else is rounded to it.
  return duration == 0 && text.find_first_of("123456789") != std::string_view::npos ? 1 : duration;
}

std::vector<std::string> SplitListValue(std::string_view text) {
  std::vector<std::string> items;
  for (const absl::string_view item : absl::StrSplit(ToAbsl(text), ',', absl::SkipWhitespace())) {
    items.emplace_back(TrimValue(FromAbsl(item)));
  }
  return items;
}

bool IsBareNumber(std::string_view text, double limit) {
  const auto whole = ParseNumberValue<std::uint64_t>(text);
  const double number =
      whole ? static_cast<double>(*whole) : ParseNumberValue<double>(text).value_or(0);
  return number > 0 && number < limit;
}

bool SameFlagValue(std::string_view known, std::string_view given) {
  if (const auto number = ParseNumberValue<std::int64_t>(known)) {
    return number == ParseNumberValue<std::int64_t>(given);
  }
  if (const auto duration = ParseDurationOrNanos(known)) {
    return duration == ParseDurationOrNanos(given);
  }
  if (const auto boolean = ParseBoolValue(known)) {
    return boolean == ParseBoolValue(given);
  }
  return SplitListValue(known) == SplitListValue(given);
}

std::string InvalidValue(std::string_view value, std::string_view expected) {
  return fmt::format("\"{}\" is not {}{}", absl::CHexEscape(WithoutPassword(value)), expected,
                     StrayCharactersHint("it", TrimValue(value)));
}

std::string ErrorWithoutPassword(std::string error, std::string_view value) {
  const std::string shown = WithoutPassword(value);
  if (error.empty() || shown == value || error.find(shown) != std::string::npos) return error;
  return fmt::format("\"{}\": this flag takes no user name or password; remove them", shown);
}

}  // namespace coppice::process
