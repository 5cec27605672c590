#include "client/ctl/history/spool.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <system_error>

namespace coppice::ctl {
namespace {

Failure SpoolFailure(int error) {
  return Error(fmt::format("cannot keep the values in a temporary file in {}: {}; set TMPDIR",
                           TemporaryDirectory(), std::generic_category().message(error)));
}

}  // namespace

std::string TemporaryDirectory() {
  const char* const set = std::getenv("TMPDIR");
  return set != nullptr && *set != '\0' ? set : "/tmp";
}

Spool::~Spool() {
  if (file_ >= 0) close(file_);
}

Outcome Spool::Add(std::string_view value, Place& place) {
  place = {size_, value.size()};
  size_ += value.size();
  if (size_ <= memory_bytes_) {
    memory_.reserve(memory_bytes_);
    memory_ += value;
    return {};
  }
  if (file_ < 0) {
    std::string path = TemporaryDirectory() + "/coppicectl-XXXXXX";
    file_ = mkstemp(path.data());
    if (file_ < 0) return SpoolFailure(errno);
    unlink(path.c_str());
  }
  while (!value.empty()) {
    const ssize_t written = write(file_, value.data(), value.size());
    if (written < 0) return SpoolFailure(errno);
    value.remove_prefix(static_cast<std::size_t>(written));
  }
  return {};
}

Outcome Spool::Read(Place place, std::string& value) const {
  if (place.offset + place.bytes <= memory_.size()) {
    value.assign(memory_, place.offset, place.bytes);
    return {};
  }
  value.resize(place.bytes);
  const ssize_t got =
      pread(file_, value.data(), value.size(), static_cast<off_t>(place.offset - memory_.size()));
  if (got == static_cast<ssize_t>(value.size())) return {};
  return SpoolFailure(got < 0 ? errno : EIO);
}

}  // namespace coppice::ctl
