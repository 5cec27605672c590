#pragma once

#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time.h"

// Parsers for the values of flags, environment variables and YAML keys. Each accepts what Go's flag
// package and etcd's YAML reader accept, and ignores surrounding whitespace. Thread: any.
namespace coppice::process {

std::string_view TrimValue(std::string_view text);

// Accepts true, t, yes, y, on, enable, + and their opposites in any case, and integers (true if
// positive).
std::optional<bool> ParseBoolValue(std::string_view text);

// T is int, std::int64_t, std::uint32_t, std::uint64_t or double. Integers may be written as 0x1f,
// 0o17, 017, 0b11, 1_000 or, as Helm prints them, 8.589934592e+09.
template <typename T>
std::optional<T> ParseNumberValue(std::string_view text);

// T is std::int64_t or std::uint64_t. Accepts an integer, or a number with a unit in any case, such
// as 8GiB or "1.5 MB", rounded to whole bytes. KiB to TiB are powers of 1024 and kB to TB powers of
// 1000; the B is optional, as in Kubernetes.
template <typename T>
std::optional<T> ParseSizeValue(std::string_view text);

// Accepts a Go duration, or an integer number of nanoseconds as in etcd's configuration files.
std::optional<Micros> ParseDurationOrNanos(std::string_view text);

// Whether `text` is a positive number below `limit`, without a unit.
bool IsBareNumber(std::string_view text, double limit = std::numeric_limits<double>::infinity());

// Splits at commas, trims the items and drops empty ones.
std::vector<std::string> SplitListValue(std::string_view text);

// Compares by meaning, so that "False" equals "false", 20000000000 equals "20s", and "a, b" "a,b".
bool SameFlagValue(std::string_view known, std::string_view given);

// Returns the error text `"VALUE" is not EXPECTED`, and names a stray character such as a BOM.
std::string InvalidValue(std::string_view value, std::string_view expected);

// Returns a parser's `error` about `value`, or replaces it if it may quote a part of a password, as
// after splitting the value at a comma. An empty error stays empty.
std::string ErrorWithoutPassword(std::string error, std::string_view value);

}  // namespace coppice::process
