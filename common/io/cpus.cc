#include "common/io/cpus.h"

#include <sched.h>
#include <unistd.h>

#include <algorithm>

#include "common/io/cgroup.h"

namespace coppice::io {

int AllowedCpus() {
  cpu_set_t allowed;
  CPU_ZERO(&allowed);
  for (const pid_t thread : {getpid(), 0}) {
    cpu_set_t set;
    // The call fails on a machine with more CPUs than the set holds.
    if (sched_getaffinity(thread, sizeof set, &set) != 0) return CPU_SETSIZE;
    CPU_OR(&allowed, &allowed, &set);
  }
  return CPU_COUNT(&allowed);
}

int UsableCpus() {
  return static_cast<int>(
      std::min(static_cast<std::uint64_t>(AllowedCpus()), ReadCgroupLimits().cpus));
}

}  // namespace coppice::io
