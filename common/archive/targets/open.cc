#include "common/archive/targets/open.h"

#include <dirent.h>
#include <fmt/format.h>

#include <cerrno>
#include <system_error>

#include "common/archive/targets/directory.h"
#include "common/archive/targets/http.h"
#include "common/archive/targets/s3.h"
#include "common/archive/targets/signature.h"

namespace coppice::archive {
namespace {

Status ScanRealDirectory(const std::string& path, const DirectoryOptions::Each& each) {
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(opendir(path.c_str()), closedir);
  while (directory != nullptr) {
    errno = 0;
    const dirent* const item = readdir(directory.get());
    if (item == nullptr) break;
    if (item->d_name[0] != '.') each(item->d_name);
  }
  const int error = errno;
  if (error == 0) return OkStatus();
  return MakeStatus(
      error == ENOENT || error == ENOTDIR ? StatusCode::kNotFound : StatusCode::kFailedPrecondition,
      fmt::format("list {}: {}", path, std::generic_category().message(error)));
}

}  // namespace

Status LoadTargetLibraries(const Location& location) {
  if (!location.directory.empty()) return OkStatus();
  const std::string url = location.bucket_url + "/";
  const S3Credentials trial{"trial", std::string(40, 'x')};
  COPPICE_RETURN_IF_ERROR(SignRequest({"GET", url}, trial, location.region, {}).status());
  return HttpClient::LoadLibrary();
}

std::shared_ptr<Target> OpenTarget(const Location& location, io::Disk& disk, int attempts) {
  if (location.directory.empty()) return std::make_shared<S3Target>(location, attempts);
  return std::make_shared<DirectoryTarget>(disk, location.directory,
                                           DirectoryOptions{.scan = ScanRealDirectory});
}

}  // namespace coppice::archive
