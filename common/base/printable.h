#pragma once

#include <string>
#include <string_view>

namespace coppice {

// Returns `bytes` as UTF-8 text that is safe in a terminal, a page or a log line. Invalid UTF-8,
// control characters, and characters that break or reorder a line become \xNN, one for each byte.
// A backslash or a double quote gets a backslash before it.
std::string Printable(std::string_view bytes);

}  // namespace coppice
