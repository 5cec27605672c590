#include "voter/attach/download.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <system_error>
#include <thread>

#include "common/base/thread.h"

namespace coppice::attach {
namespace {

constexpr std::uint64_t kFreeBytesMin = 256U << 20;  // for the log and the store
constexpr std::size_t kShrinkBytes = 8U << 20;

// Freeing all blocks in one journal commit would stall every sync on the file system.
void ShrinkInSteps(int fd, std::size_t size) {
  while (size > kShrinkBytes) {
    size -= kShrinkBytes;
    if (::ftruncate(fd, static_cast<off_t>(size)) != 0 || ::fsync(fd) != 0) return;
  }
}

}  // namespace

// Freeing gigabytes takes too long for the core loop, which may hold the last reference.
Download::~Download() {
  if (fd_ < 0) return;
  std::thread thread = TryStartThread([fd = fd_, mapped = mapped_, size = size_] {
    if (mapped != nullptr) ::munmap(mapped, size);
    ShrinkInSteps(fd, size);
    ::close(fd);
  });
  if (thread.joinable()) {
    thread.detach();
  } else {
    if (mapped_ != nullptr) ::munmap(mapped_, size_);
    ::close(fd_);
  }
}

void Download::Failed(std::string_view what) {
  status_ = MakeStatus(StatusCode::kResourceExhausted,
                       fmt::format("cannot {} a temporary file in {}: {}", what, directory_,
                                   std::generic_category().message(errno)));
}

void Download::Append(std::string_view bytes, std::uint64_t remaining) {
  if (!status_.ok()) return;
  if (fd_ < 0) {
    std::string path = directory_ + "/etcd-snapshot-XXXXXX";
    fd_ = ::mkostemp(path.data(), O_CLOEXEC);
    if (fd_ < 0) return Failed("create");
    ::unlink(path.c_str());
  }
  struct statvfs space {};
  if (::fstatvfs(fd_, &space) == 0 && space.f_bavail * space.f_frsize < kFreeBytesMin + remaining) {
    errno = ENOSPC;
    return Failed("write");
  }
  while (!bytes.empty()) {
    const ssize_t written = ::write(fd_, bytes.data(), bytes.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) return Failed("write");
    bytes.remove_prefix(static_cast<std::size_t>(written));
    size_ += static_cast<std::size_t>(written);
  }
  // Left to the kernel, gigabytes would be written back at once, and the syncs of the log, or of an
  // etcd on the same disk, would wait behind them. The file need not be durable, so this may fail.
  (void)::sync_file_range(fd_, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
}

Status Download::Finish() {
  if (!status_.ok() || size_ == 0) return status_;
  void* const mapped = ::mmap(nullptr, size_, PROT_READ, MAP_SHARED, fd_, 0);
  mapped == MAP_FAILED ? Failed("map") : void(mapped_ = mapped);
  return status_;
}

}  // namespace coppice::attach
