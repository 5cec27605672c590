#pragma once

#include <string>
#include <string_view>

namespace coppice {

// Returns `bytes` as UTF-8 text that is safe in a terminal, a page or a log line. Invalid UTF-8,
// control characters, and characters that break or reorder a line become \xNN, one for each byte.
// A backslash or a double quote gets a backslash before it.
std::string Printable(std::string_view bytes);

// Replaces all that may be a URL's user name and password by ***. A mistyped URL cannot be parsed,
// so that is everything before the last @, if it has a colon.
std::string WithoutPassword(std::string_view text);

}  // namespace coppice
