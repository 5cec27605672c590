#include "common/archive/targets/open.h"

#include "common/archive/targets/directory.h"
#include "common/archive/targets/s3.h"

namespace coppice::archive {

std::shared_ptr<Target> OpenTarget(const Location& location, io::Disk& disk, int attempts) {
  if (location.directory.empty()) return std::make_shared<S3Target>(location, attempts);
  return std::make_shared<DirectoryTarget>(disk, location.directory);
}

}  // namespace coppice::archive
