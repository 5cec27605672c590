#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"

namespace coppice::loadgen {

// The traffic of a kube-apiserver, each answer checked: objects in 50 namespaces are updated if
// nobody else did, read, and listed page by page at one revision; events are written with leases
// that 1,000 of them share; each namespace is watched, and asked for progress ten times a second;
// once a second what is old is compacted, unless the store has a `foreign_key`. `keys` objects.
// The first failure ends the run.
StatusOr<RunResult> ExecuteKube(const Options& options);

std::string KubeKey(std::uint64_t object);

}  // namespace coppice::loadgen
