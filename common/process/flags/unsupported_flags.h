#pragma once

#include <span>
#include <string_view>

#include "common/process/flags/command_line.h"

// Flags of etcd's programs that Coppice recognizes but does not implement. The help does not list
// them, and the tables outlive the CommandLine. Thread: main's.
namespace coppice::process {

struct UnsupportedFlag {
  std::string_view name;
  std::string_view harmless;  // comma-separated values that need neither an error nor a warning
  std::string_view why;
};

// Any value that is not harmless is an error.
void AddRefusedFlags(CommandLine& line, std::span<const UnsupportedFlag> flags);
// Any value that is not harmless causes a warning.
void AddIgnoredFlags(CommandLine& line, std::span<const UnsupportedFlag> flags);

}  // namespace coppice::process
