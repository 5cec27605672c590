#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coppice::ctl {

// Text as Go programs write it, since coppicectl's output is etcdctl's.

// %q: in double quotes, what is not printable escaped.
std::string Quote(std::string_view bytes);
// The bytes themselves if they are printable and have no space or comma, and otherwise
// Quote(bytes).
std::string QuoteIfNeeded(std::string_view bytes);
// Escapes only control characters, so that a sentence stays on its line and cannot command a
// terminal.
std::string EscapeControls(std::string_view text);
// Reads one Go string literal ("..." or `...`) at the start of `text` and drops it from there.
bool Unquote(std::string_view& text, std::string& out);
// \x66\x6f\x6f
std::string HexEscape(std::string_view bytes);
std::string Base64(std::string_view bytes);
// "ascend" -> "ASCEND", ASCII only
std::string Upper(std::string text);
// 20480 -> "20 kB" (powers of 1000, as go-humanize's Bytes)
std::string HumanBytes(std::uint64_t bytes);
// time.Duration's String: 1.5ms, 2m3s
std::string GoDuration(std::int64_t nanos);
// 1500 -> "1.5s"; a count that GoDuration cannot show stays in milliseconds.
std::string MillisecondsText(std::int64_t ms);
// "foo" -> "fop": the end of all keys that begin with `prefix`; "\0" if there is none.
std::string PrefixEnd(std::string_view prefix);
// "[a, b)", or "[a, <open ended>" if `end` is "\0".
std::string RangeText(std::string_view key, std::string_view end);

// etcdctl's bordered table: headings centred in capitals, cells to the right.
std::string BorderedTable(const std::vector<std::string>& heads,
                          const std::vector<std::vector<std::string>>& rows);
// Columns separated by two spaces, cells to the left.
std::string PlainTable(const std::vector<std::string>& heads,
                       const std::vector<std::vector<std::string>>& rows);

// Splits a line into words as a shell would: '...' as it is, "..." a Go literal. False: bad
// quoting.
bool SplitWords(std::string_view line, std::vector<std::string>& out);

}  // namespace coppice::ctl
