#include "common/mvcc/rocksdb/disk_space.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/mvcc/reserve.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kOpenReserveBytes = 1U << 20;
constexpr std::uint64_t kFullReserveBytes = kRecoveryReserveBytes + (40U << 20);
// Well above the threshold of the NOSPACE alarm, so that refilling never raises it.
constexpr std::uint64_t kRefillFreeBytes = 128U << 20;
constexpr std::uint64_t kFullRefillFreeBytes = 512U << 20;
constexpr std::uint64_t kExt4OwnBytes = 16U << 20;  // at most; reported as free, but not for root

}  // namespace

FreeSpace FreeSpaceOf(std::string directory, bool as_root) {
  return [directory = std::move(directory), as_root]() -> std::uint64_t {
    struct statvfs disk {};
    if (statvfs(directory.c_str(), &disk) != 0 || disk.f_blocks == 0) return UINT64_MAX;
    const std::uint64_t available = std::uint64_t{disk.f_bavail} * disk.f_frsize;
    const std::uint64_t unused = as_root ? std::uint64_t{disk.f_bfree} * disk.f_frsize : 0;
    return std::max(available, unused - std::min(unused, kExt4OwnBytes));
  };
}

DiskReserve::DiskReserve(const std::string& directory, FreeSpace free)
    : path_(directory + "/" + std::string(kReserveFile)), free_(std::move(free)) {
  // A copy of the directory may have made the file sparse.
  constexpr std::uint64_t kStatBlockBytes = 512;
  struct stat file {};
  if (stat(path_.c_str(), &file) != 0) return;
  bytes_ = std::min(static_cast<std::uint64_t>(file.st_size),
                    static_cast<std::uint64_t>(file.st_blocks) * kStatBlockBytes);
}

void DiskReserve::BeforeOpen() {
  if (free_() < kOpenReserveBytes) Resize(0);
}

void DiskReserve::Adjust() {
  const std::uint64_t free = free_();
  if (free >= kRefillFreeBytes) {
    Resize(free >= kFullRefillFreeBytes ? kFullReserveBytes
                                        : std::max(bytes_, kRecoveryReserveBytes));
  } else if (bytes_ < kOpenReserveBytes) {
    Resize(std::min(kOpenReserveBytes, bytes_ + free));
    Resize(kOpenReserveBytes);  // root may get more than is reported
  } else if (bytes_ > kOpenReserveBytes && free < kLogMarginBytes + (2U << 20)) {
    Resize(kOpenReserveBytes);
    if (bytes_ != kOpenReserveBytes) return;
    COPPICE_LOG(kWarn, "the store's disk is full: released the space reserved in {}", path_);
  } else if (bytes_ > kRecoveryReserveBytes && free < kShortOfDiskBytes) {
    Resize(kRecoveryReserveBytes);
  }
}

void DiskReserve::Resize(std::uint64_t bytes) {
  if (bytes == bytes_) return;
  const int file = open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (file < 0) return;
  const auto size = static_cast<off_t>(bytes);
  if ((bytes < bytes_ ? ftruncate(file, size) : posix_fallocate(file, 0, size)) == 0)
    bytes_ = bytes;
  close(file);
}

}  // namespace coppice::mvcc
