#pragma once

#include <sys/types.h>

#include <csignal>
#include <string>
#include <vector>

#include "client/ctl/exit.h"

namespace coppice::ctl {

// Runs `command`, found on PATH, with `variables` (NAME=VALUE) added to the environment, and waits
// for it. A failure carries the program's exit status, 128 plus the signal that ended it, or 1 if
// it could not be started. Without `share_input` the program reads /dev/null. Thread: any.
Outcome RunChild(std::vector<std::string> command, std::vector<std::string> variables,
                 bool share_input = true);

// The two halves of RunChild, for a caller that waits in its own way.
struct SpawnOptions {
  bool share_input = true;
  const sigset_t* signal_mask = nullptr;  // null: that of the calling thread
};
// Returns 0 or an error number.
int SpawnChild(std::vector<std::string> command, std::vector<std::string> variables,
               const SpawnOptions& options, pid_t& child);
// `status` is that of waitpid, and counts only if `error` is 0.
Outcome ChildOutcome(const std::string& program, int error, int status);

}  // namespace coppice::ctl
