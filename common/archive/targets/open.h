#pragma once

#include <memory>

#include "common/archive/target.h"
#include "common/archive/targets/location.h"
#include "common/io/disk/disk.h"

namespace coppice::archive {

// Loads the libraries that the target at `location` needs, and checks that OpenSSL can sign its
// requests. Call it before OpenTarget. Thread: main's.
Status LoadTargetLibraries(const Location& location);

// Returns the target at `location`, without contacting it. An S3 request that fails for a passing
// reason is made up to `attempts` times. `disk` is the real file system, and outlives the target.
// Thread: main's.
std::shared_ptr<Target> OpenTarget(const Location& location, io::Disk& disk, int attempts = 1);

}  // namespace coppice::archive
