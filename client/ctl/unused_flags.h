#pragma once

#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "client/ctl/flags.h"

// Every command accepts the global flags, so that one shell alias serves them all. These functions
// tell the user which of them a command does not use.
namespace coppice::ctl {

// The long names of the flags in `words`, which `flags` has parsed.
std::set<std::string> GivenFlags(const FlagSet& flags, std::span<const std::string> words);

// Those of `given` that have no effect on `command` with the output format `write_out`.
std::vector<std::string> UnusedFlags(std::string_view command, std::string_view write_out,
                                     const std::set<std::string>& given);

// Prints "Warning: --FLAG has no effect REASON" on stderr.
void WarnOfUnusedFlag(std::string_view flag, std::string_view reason);

// Whether the command works on files alone, without a server.
bool IsOffline(std::string_view command);

// Whether --max-staleness and --min-revision apply to the command.
bool UsesConsistencyFlags(std::string_view command);

}  // namespace coppice::ctl
