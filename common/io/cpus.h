#pragma once

namespace coppice::io {

// The CPUs that the affinity of the main thread or of the calling thread allows now. Either alone
// may be pinned more narrowly than the process.
int AllowedCpus();

// CPUs this process may use: the smaller of its affinity mask and the lowest quota of its
// cgroup and that cgroup's ancestors, rounded up; at least 1.
int UsableCpus();

}  // namespace coppice::io
