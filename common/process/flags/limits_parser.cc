#include "common/process/flags/limits_parser.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "common/base/coding.h"
#include "common/base/printable.h"
#include "common/process/flags/flag_values.h"

namespace coppice::process {
namespace {

constexpr std::size_t kLimitsMax = 256;  // each request is compared with all of them
constexpr std::size_t kLimitNameMax = 64;
constexpr double kLimitRequestsMin = 0.02;  // one request must cost less than kLimitDebtMax

Status BadLimit(const std::string& cause) {
  return MakeStatus(StatusCode::kInvalidArgument, cause);
}

Status BadLimitWord(std::string_view word, std::string_view cause) {
  constexpr std::size_t kShownMax = 80;
  return BadLimit(fmt::format("\"{}{}\" {}", Printable(word.substr(0, kShownMax)),
                              word.size() > kShownMax ? "..." : "", cause));
}

bool StartsWithUnicodeSpace(std::string_view text) {
  const std::string_view three = text.substr(0, 3);
  return text.starts_with("\u00a0") || (three >= "\u2000" && three <= "\u200b") ||
         three == "\u202f" || three == "\u3000";
}

// Double quotes keep spaces and '#'. Within them, \xNN is a byte, as `coppicectl top` prints
// it, and any other backslash keeps the next character.
StatusOr<std::vector<std::string>> SplitLimitWords(std::string_view line) {
  std::vector<std::string> words;
  bool in_word = false;
  bool quoted = false;
  for (std::size_t i = 0; i < line.size(); ++i) {
    if (!quoted && absl::ascii_isspace(static_cast<unsigned char>(line[i]))) {
      in_word = false;
      continue;
    }
    if (!in_word && line[i] == '#') break;
    if (!std::exchange(in_word, true)) words.emplace_back();
    if (line[i] == '"') {
      quoted = !quoted;
      continue;
    }
    // Otherwise user='a' or user=a,b would match nobody, silently.
    if (!quoted && (line[i] == '\'' || line[i] == ',' || line.substr(i).starts_with("\u201c"))) {
      return BadLimit("a comma, a single quote or a curly quote must be within double quotes");
    }
    if (!quoted && StartsWithUnicodeSpace(line.substr(i))) {
      return BadLimit("a no-break or other Unicode space must be within double quotes");
    }
    if (std::string byte; quoted && line.substr(i).starts_with("\\x") &&
                          absl::CUnescape(ToAbsl(line.substr(i, 4)), &byte) && byte.size() == 1) {
      words.back() += byte;
      i += 3;
      continue;
    }
    if (quoted && line[i] == '\\' && i + 1 < line.size()) ++i;
    words.back() += line[i];
  }
  if (quoted) return BadLimit("a double quote is not closed");
  return words;
}

std::optional<std::uint64_t> ParseLimitDecimal(std::string_view text) {
  std::uint64_t number = 0;
  if (!ParseWhole(text, 10, number)) return std::nullopt;
  return number;
}

Status SetLimitField(std::string_view key, std::string_view value, load::Limit& limit) {
  if (key == "user") {
    limit.user = value;
    if (value.empty()) return BadLimit("user= needs a name");
  } else if (key == "network") {
    limit.network = value == "unix" ? load::Network() : ParseNetwork(value);
    if (!limit.network) return BadLimitWord(value, "is not an IP address or a CIDR network");
  } else if (key == "requests") {
    if (!absl::SimpleAtod(ToAbsl(value), &limit.requests) || !std::isfinite(limit.requests) ||
        limit.requests < kLimitRequestsMin) {
      return BadLimitWord(value, "is not a number of at least 0.02");
    }
  } else if (key == "bytes") {
    limit.bytes = ParseSizeValue<std::uint64_t>(value).value_or(0);
    if (limit.bytes == 0) return BadLimitWord(value, "is not a positive size, such as 10MiB");
  } else {
    return BadLimitWord(key, "is not user, network, requests or bytes");
  }
  return OkStatus();
}

bool IsLimitName(std::string_view name) {
  return !name.empty() && name.size() <= kLimitNameMax && std::ranges::all_of(name, [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_' || c == '.';
  });
}

Status ParseLimitLine(std::string_view line, std::vector<load::Limit>& limits) {
  COPPICE_ASSIGN_OR_RETURN(const std::vector<std::string> words, SplitLimitWords(line));
  if (words.empty()) return OkStatus();
  load::Limit limit;
  limit.name = words.front();
  if (!IsLimitName(limit.name)) {
    return BadLimitWord(limit.name, "is not a limit's name: up to 64 letters, digits and -_.");
  }
  if (std::ranges::find(limits, limit.name, &load::Limit::name) != limits.end()) {
    return BadLimitWord(limit.name, "is the name of an earlier limit");
  }
  std::set<std::string_view> keys;
  for (std::size_t i = 1; i < words.size(); ++i) {
    const std::string_view word = words[i];
    const std::size_t equals = word.find('=');
    if (equals == std::string_view::npos) return BadLimitWord(word, "is not KEY=VALUE");
    const std::string_view key = word.substr(0, equals);
    if (!keys.insert(key).second) return BadLimitWord(key, "is given twice");
    COPPICE_RETURN_IF_ERROR(SetLimitField(key, word.substr(equals + 1), limit));
  }
  if (limit.user.empty() && !limit.network) return BadLimit("a limit needs user= or network=");
  if (limit.requests == 0 && limit.bytes == 0) return BadLimit("a limit needs requests= or bytes=");
  if (limits.size() == kLimitsMax) return BadLimit(fmt::format("more than {} limits", kLimitsMax));
  limits.push_back(std::move(limit));
  return OkStatus();
}

}  // namespace

std::optional<load::Network> ParseNetwork(std::string_view text) {
  const std::size_t slash = text.find('/');
  const std::string host(text.substr(0, slash));
  const bool v6 = host.find(':') != std::string::npos;
  std::array<unsigned char, 16> bytes{};
  if (host.find('\0') != std::string::npos ||
      inet_pton(AF_INET6, (v6 ? host : "::ffff:" + host).c_str(), bytes.data()) != 1) {
    return std::nullopt;
  }
  load::Network network;
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    std::uint64_t& half = i < 8 ? network.first.high : network.first.low;
    half = half << 8 | bytes[i];
  }
  if (slash == std::string_view::npos) return network;
  const std::optional<std::uint64_t> bits = ParseLimitDecimal(text.substr(slash + 1));
  if (!bits || *bits > (v6 ? 128U : 32U)) return std::nullopt;
  network.bits = static_cast<int>(*bits) + (v6 ? 0 : 96);
  return network;
}

StatusOr<std::vector<load::Limit>> ParseLimits(std::string_view text) {
  std::vector<load::Limit> limits;
  for (int number = 1; !text.empty(); ++number) {
    // CR alone ends a line too, or a comment could hide the limits after it.
    const std::size_t end = std::min(text.find_first_of("\r\n"), text.size());
    const Status status = ParseLimitLine(text.substr(0, end), limits);
    if (!status.ok()) return Annotate(status, fmt::format("line {}", number));
    text.remove_prefix(end);
    if (!text.empty()) text.remove_prefix(text.starts_with("\r\n") ? 2 : 1);
  }
  return limits;
}

}  // namespace coppice::process
