#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/base/node_role.h"
#include "common/process/flags/command_line.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// The last step of every server's ParseFlags. It checks the listeners against each other, and
// returns the exit code if they conflict. With --check-config, it prints the settings and warnings
// and returns 0. That flag is read nowhere else, so a check and a start validate the same things.
// Empty: start the server. Thread: main's.
std::optional<int> FinishParsing(const CommandLine& line, const CommonFlags& flags, NodeRole role,
                                 const std::vector<api::Url>& listen_peer_urls);

// The limits that follow from --max-txn-ops, for the log and for --check-config.
std::string DescribeTxnLimits(const CommonFlags& flags);

}  // namespace coppice::process
