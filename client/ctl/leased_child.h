#pragma once

#include <functional>
#include <string>
#include <vector>

#include "client/ctl/exit.h"
#include "common/base/time.h"

namespace coppice::ctl {

// ChildLease says how long a command may run.
struct ChildLease {
  std::function<Micros()> time_left;  // asked many times a second; 0 once the lease is lost
  Micros grace = 0;                   // from the end of that time until SIGKILL
  std::string if_lost;                // begins the error
};

// Like RunChild, but when the lease is lost, the command and all its descendants get SIGTERM and
// then SIGKILL, and the call fails. Descendants that outlive a command that ended by itself are
// left running.
//
// A supervisor process is the command's parent and adopts its orphans. It keeps the deadline
// itself, so it also acts if this process is suspended or killed. The command stays in this
// process's group, so the terminal and the shell's job control treat it as they would any child.
// Thread: any.
Outcome RunLeasedChild(std::vector<std::string> command, std::vector<std::string> variables,
                       const ChildLease& lease);

}  // namespace coppice::ctl
