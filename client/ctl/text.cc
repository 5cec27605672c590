#include "client/ctl/text.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <limits>

#include "absl/strings/escaping.h"
#include "client/key_span.h"
#include "common/base/coding.h"
#include "common/base/status.h"

namespace coppice::ctl {
namespace {

constexpr std::string_view kEscapeLetters = "abfnrtv\\\"";
constexpr std::string_view kEscapeBytes = "\a\b\f\n\r\t\v\\\"";
constexpr std::size_t kHexEscapeBytes = 4;

// Writes \xNN, and returns its end.
char* WriteHexEscape(char byte, char* to) {
  constexpr const char* kDigits = "0123456789abcdef";
  *to++ = '\\';
  *to++ = 'x';
  *to++ = kDigits[byte >> 4 & 0xf];
  *to++ = kDigits[byte & 0xf];
  return to;
}

// The length of the UTF-8 sequence at the start of `s`, or 0 if it is none or only ASCII.
std::size_t Utf8Length(std::string_view s) {
  const auto lead = static_cast<unsigned char>(s[0]);
  const std::size_t length = lead >= 0xf0 && lead < 0xf5 ? 4
                             : lead >= 0xe0              ? 3
                             : lead >= 0xc2              ? 2
                                                         : 0;
  if (length == 0 || lead >= 0xf5 || s.size() < length) return 0;
  // Overlong forms, surrogates and values above U+10FFFF are not UTF-8 (RFC 3629, section 4).
  const auto second = static_cast<unsigned char>(s[1]);
  if ((lead == 0xe0 && second < 0xa0) || (lead == 0xed && second > 0x9f) ||
      (lead == 0xf0 && second < 0x90) || (lead == 0xf4 && second > 0x8f)) {
    return 0;
  }
  for (std::size_t i = 1; i < length; ++i) {
    if ((static_cast<unsigned char>(s[i]) & 0xc0) != 0x80) return 0;
  }
  return length;
}

// Reads `digits` digits of `base` at the start of `text` and drops them from there.
bool TakeDigits(std::string_view& text, std::size_t digits, int base, std::uint32_t& value) {
  if (text.size() < digits || !ParseWhole(text.substr(0, digits), base, value)) return false;
  text.remove_prefix(digits);
  return true;
}

bool AppendUtf8(std::uint32_t point, std::string& out) {
  if (point > 0x10ffff || (point >= 0xd800 && point < 0xe000)) return false;
  const int following = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  constexpr std::uint32_t kLeads[] = {0, 0xc0, 0xe0, 0xf0};
  out += static_cast<char>(kLeads[following] | point >> 6 * following);
  for (int i = following - 1; i >= 0; --i) out += static_cast<char>(0x80 | (point >> 6 * i & 0x3f));
  return true;
}

// One escape after its backslash, at text[0].
bool Unescape(std::string_view& text, std::string& out) {
  if (text.empty()) return false;
  std::uint32_t value = 0;
  if (text[0] == 'u' || text[0] == 'U') {
    const std::size_t digits = text[0] == 'u' ? 4 : 8;
    text.remove_prefix(1);
    return TakeDigits(text, digits, 16, value) && AppendUtf8(value, out);
  }
  if (const bool hex = text[0] == 'x'; hex || (text[0] >= '0' && text[0] <= '3')) {
    if (hex) text.remove_prefix(1);
    if (!TakeDigits(text, hex ? 2 : 3, hex ? 16 : 8, value)) return false;
    out += static_cast<char>(value);
    return true;
  }
  const std::size_t letter = kEscapeLetters.find(text[0]);
  if (letter == std::string_view::npos) return false;
  out += kEscapeBytes[letter];
  text.remove_prefix(1);
  return true;
}

// Counts UTF-8 characters.
std::size_t CellWidth(std::string_view cell) {
  return static_cast<std::size_t>(
      std::count_if(cell.begin(), cell.end(), [](char c) { return (c & 0xc0) != 0x80; }));
}

std::string TableRule(const std::vector<std::size_t>& widths, const char* left, const char* between,
                      const char* right) {
  std::string out = left;
  for (std::size_t i = 0; i < widths.size(); ++i) {
    for (std::size_t j = 0; j < widths[i] + 2; ++j) out += "─";
    out += i + 1 < widths.size() ? between : right;
  }
  return out + '\n';
}

std::vector<std::size_t> Widths(const std::vector<std::string>& heads,
                                const std::vector<std::vector<std::string>>& rows) {
  std::vector<std::size_t> widths;
  for (std::size_t i = 0; i < heads.size(); ++i) {
    widths.push_back(heads[i].size());
    for (const auto& row : rows) widths[i] = std::max(widths[i], CellWidth(row[i]));
  }
  return widths;
}

}  // namespace

std::string Upper(std::string text) {
  return absl::AsciiStrToUpper(text);
}

std::string Quote(std::string_view bytes) {
  std::string out(kHexEscapeBytes * bytes.size() + 2, '"');
  char* to = out.data() + 1;
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    const char c = bytes[i];
    if (c >= ' ' && c < 0x7f && c != '\\' && c != '"') {
      *to++ = c;
    } else if (const std::size_t escape = kEscapeBytes.find(c); escape != std::string_view::npos) {
      *to++ = '\\';
      *to++ = kEscapeLetters[escape];
    } else if (const std::size_t length = Utf8Length(bytes.substr(i))) {
      to += bytes.copy(to, length, i);
      i += length - 1;
    } else {
      to = WriteHexEscape(c, to);
    }
  }
  out.resize(static_cast<std::size_t>(to - out.data()) + 1);  // with the closing quote
  return out;
}

bool Unquote(std::string_view& text, std::string& out) {
  out.clear();
  if (text.empty() || (text[0] != '"' && text[0] != '`')) return false;
  const char quote = text[0];
  text.remove_prefix(1);
  while (!text.empty() && text[0] != quote) {
    const char c = text[0];
    text.remove_prefix(1);
    if (c == '\\' && quote == '"') {
      if (!Unescape(text, out)) return false;
    } else {
      out += c;
    }
  }
  if (text.empty()) return false;
  text.remove_prefix(1);
  return true;
}

std::string QuoteIfNeeded(std::string_view bytes) {
  std::string quoted = Quote(bytes);
  const bool plain = !bytes.empty() && quoted.size() == bytes.size() + 2 &&
                     bytes.find_first_of(" ,") == std::string_view::npos;
  return plain ? std::string(bytes) : quoted;
}

std::string EscapeControls(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const auto lead = static_cast<unsigned char>(text[0]);
    // U+0080 to U+009F are controls too.
    const bool c1 = lead == 0xc2 && text.size() > 1 && static_cast<unsigned char>(text[1]) < 0xa0;
    const std::string_view taken = text.substr(0, c1 ? 2 : 1);
    out += c1 || lead < ' ' || lead == 0x7f ? HexEscape(taken) : std::string(taken);
    text.remove_prefix(taken.size());
  }
  return out;
}

std::string HexEscape(std::string_view bytes) {
  std::string out(kHexEscapeBytes * bytes.size(), '\0');
  char* to = out.data();
  for (const char c : bytes) to = WriteHexEscape(c, to);
  return out;
}

std::string Base64(std::string_view bytes) {
  return absl::Base64Escape(ToAbsl(bytes));
}

std::string HumanBytes(std::uint64_t bytes) {
  if (bytes < 10) return fmt::format("{} B", bytes);
  constexpr std::string_view kUnits[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
  double value = static_cast<double>(bytes);
  std::size_t unit = 0;
  for (; value >= 1000 && unit + 1 < std::size(kUnits); ++unit) value /= 1000;
  value = std::floor(value * 10 + 0.5) / 10;
  return fmt::format("{:.{}f} {}", value, value < 10 ? 1 : 0, kUnits[unit]);
}

std::string GoDuration(std::int64_t nanos) {
  constexpr std::int64_t kMinuteNanos = 60'000'000'000;
  if (nanos == 0) return "0s";
  if (nanos < 1000) return fmt::format("{}ns", nanos);
  const auto value = static_cast<double>(nanos % kMinuteNanos);
  const auto [scale, digits, unit] = nanos < 1'000'000       ? std::tuple(1e3, 3, "\u00b5s")
                                     : nanos < 1'000'000'000 ? std::tuple(1e6, 6, "ms")
                                                             : std::tuple(1e9, 9, "s");
  std::string out = fmt::format("{:.{}f}", value / scale, digits);
  out.erase(out.find_last_not_of('0') + 1);
  if (out.ends_with('.')) out.pop_back();
  const std::int64_t minutes = nanos / kMinuteNanos;
  if (minutes >= 60) return fmt::format("{}h{}m{}s", minutes / 60, minutes % 60, out);
  return minutes > 0 ? fmt::format("{}m{}s", minutes, out) : out + unit;
}

std::string MillisecondsText(std::int64_t ms) {
  constexpr std::int64_t kNanosPerMs = 1'000'000;
  const bool fits = ms >= 0 && ms <= std::numeric_limits<std::int64_t>::max() / kNanosPerMs;
  return fits ? GoDuration(ms * kNanosPerMs) : fmt::format("{}ms", ms);
}

std::string PrefixEnd(std::string_view prefix) {
  return client::PrefixRange(std::string(prefix)).range_end();
}

std::string RangeText(std::string_view key, std::string_view end) {
  if (end == std::string_view("\0", 1)) return fmt::format("[{}, <open ended>", key);
  return fmt::format("[{}, {})", key, end);
}

std::string BorderedTable(const std::vector<std::string>& heads,
                          const std::vector<std::vector<std::string>>& rows) {
  const std::vector<std::size_t> widths = Widths(heads, rows);
  std::string out = TableRule(widths, "┌", "┬", "┐") + "│";
  for (std::size_t i = 0; i < heads.size(); ++i) {
    const std::size_t gap = widths[i] - heads[i].size();
    out += std::string(1 + gap / 2, ' ') + Upper(heads[i]) + std::string(gap - gap / 2 + 1, ' ');
    out += "│";
  }
  out += '\n';
  if (!rows.empty()) out += TableRule(widths, "├", "┼", "┤");
  for (const auto& row : rows) {
    out += "│";
    for (std::size_t i = 0; i < row.size(); ++i) {
      out += std::string(1 + widths[i] - CellWidth(row[i]), ' ') + row[i] + " │";
    }
    out += '\n';
  }
  return out + TableRule(widths, "└", "┴", "┘");
}

std::string PlainTable(const std::vector<std::string>& heads,
                       const std::vector<std::vector<std::string>>& rows) {
  const std::vector<std::size_t> widths = Widths(heads, rows);
  std::string out;
  auto add = [&](const std::vector<std::string>& row) {
    std::string line;
    for (std::size_t i = 0; i < row.size(); ++i) line += fmt::format("{:<{}}  ", row[i], widths[i]);
    line.erase(line.find_last_not_of(' ') + 1);
    out += line + '\n';
  };
  std::vector<std::string> upper;
  upper.reserve(heads.size());
  for (const std::string& head : heads) upper.push_back(Upper(head));
  add(upper);
  for (const auto& row : rows) add(row);
  return out;
}

bool SplitWords(std::string_view line, std::vector<std::string>& out) {
  while (true) {
    const std::size_t start = line.find_first_not_of(" \t\r\n");
    if (start == std::string_view::npos) return true;
    line.remove_prefix(start);
    std::string word;
    if (line[0] == '"') {
      if (!Unquote(line, word)) return false;
    } else if (line[0] == '\'') {
      const std::size_t end = line.find('\'', 1);
      if (end == std::string_view::npos) return false;
      word = line.substr(1, end - 1);
      line.remove_prefix(end + 1);
    } else {
      const std::size_t end = std::min(line.find_first_of(" \t\r\n"), line.size());
      word = line.substr(0, end);
      line.remove_prefix(end);
    }
    out.push_back(std::move(word));
  }
}

}  // namespace coppice::ctl
