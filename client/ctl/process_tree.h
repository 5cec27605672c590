#pragma once

// What /proc tells a process about itself. Thread: any.

#include <sys/types.h>

#include <vector>

namespace coppice::ctl {

// Returns this process's descendants, each after its parent. Empty if /proc is missing, or numbers
// the processes of another PID namespace.
std::vector<pid_t> OwnDescendants();

// Closes the descriptors that an exec would close, except `kept`. After a fork, they would keep the
// parent's connections open.
void CloseOwnDescriptors(int kept);

}  // namespace coppice::ctl
