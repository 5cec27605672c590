#pragma once

#include <string_view>

#include "common/process/flags/command_line.h"

namespace coppice::process {

// Returns the place of a flag in a server's --help. The flags that most nodes need come first.
// Others are placed by the words in their names, so a new flag needs no entry. Thread: any.
HelpPlace ServerHelpPlace(std::string_view flag);

}  // namespace coppice::process
