#include "common/mvcc/rocksdb/disk_space.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <tuple>
#include <utility>

#include "common/base/disk_quota.h"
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

// btrfs frees no extent of which a part is still used, and refuses to truncate a file under an
// exhausted quota. It reports freed space only after a commit. Returns false on other file systems.
bool RemoveFromBtrfs(const std::string& path) {
  const int directory = open(path.substr(0, path.rfind('/')).c_str(), O_RDONLY | O_CLOEXEC);
  if (directory < 0) return false;
  struct statfs disk {};
  const bool removed = fstatfs(directory, &disk) == 0 && disk.f_type == BTRFS_SUPER_MAGIC &&
                       unlink(path.c_str()) == 0;
  if (removed) syncfs(directory);
  close(directory);
  return removed;
}

}  // namespace

FreeSpace FreeSpaceOf(std::string directory, bool as_root) {
  return [directory = std::move(directory), as_root]() -> std::uint64_t {
    struct statvfs disk {};
    if (statvfs(directory.c_str(), &disk) != 0 || disk.f_blocks == 0) return UINT64_MAX;
    const std::uint64_t available = std::uint64_t{disk.f_bavail} * disk.f_frsize;
    const std::uint64_t unused = as_root ? std::uint64_t{disk.f_bfree} * disk.f_frsize : 0;
    return std::min(std::max(available, unused - std::min(unused, kExt4OwnBytes)),
                    QuotaLeft(directory));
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
  CheckQuota(path_.substr(0, path_.rfind('/')));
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
  if (bytes < bytes_ && RemoveFromBtrfs(path_)) bytes_ = 0;
  const int file = open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (file < 0) return;
  const auto size = static_cast<off_t>(bytes);
  const int result = bytes <= bytes_ ? ftruncate(file, size) : posix_fallocate(file, 0, size);
  if (result == 0) bytes_ = bytes;
  if (result == EDQUOT) {
    // The attempt may have taken all that the quota had left.
    std::ignore = ftruncate(file, static_cast<off_t>(bytes_));
    NoteQuotaExceeded(path_);
  }
  close(file);
  MeasureQuotas();
}

}  // namespace coppice::mvcc
