#include "common/base/disk_quota.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <map>
#include <mutex>
#include <optional>

namespace coppice {
namespace {

constexpr std::uint64_t kQuotaProbeStep = 2U << 20;
// Enough to refill the store's reserve without running low on space.
constexpr std::uint64_t kAmpleQuotaBytes = 192U << 20;

struct TightQuota {
  std::string directory;
  std::uint64_t left_bytes = UINT64_MAX;
};

struct TightQuotas {
  // Never destroyed, because other threads may still write files at exit.
  static TightQuotas& Get() {
    static auto* quotas = new TightQuotas();
    return *quotas;
  }

  std::mutex probing;  // two probes at once would each see a part of the space
  std::mutex mutex;    // protects by_device
  std::map<dev_t, TightQuota> by_device;
};

std::optional<dev_t> DeviceOf(const std::string& path) {
  struct stat info {};
  return stat(path.c_str(), &info) == 0 ? std::optional(info.st_dev) : std::nullopt;
}

// Returns how much can be allocated before EDQUOT. UINT64_MAX: `bytes_max`, or it is unknown.
std::uint64_t ProbeQuota(const std::string& directory, std::uint64_t bytes_max) {
  const int file = open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (file < 0) return errno == EDQUOT ? 0 : UINT64_MAX;
  std::uint64_t bytes = 0;
  while (bytes < bytes_max && fallocate(file, 0, static_cast<off_t>(bytes), kQuotaProbeStep) == 0) {
    bytes += kQuotaProbeStep;
  }
  const bool exceeded = bytes < bytes_max && errno == EDQUOT;
  close(file);
  return exceeded ? bytes : UINT64_MAX;
}

void WatchQuota(const std::string& directory) {
  const std::optional<dev_t> device = DeviceOf(directory);
  if (!device) return;
  TightQuotas& quotas = TightQuotas::Get();
  const std::lock_guard lock(quotas.mutex);
  quotas.by_device[*device].directory = directory;
}

}  // namespace

void NoteQuotaExceeded(const std::string& file) {
  WatchQuota(file.substr(0, file.rfind('/')));
}

void CheckQuota(const std::string& directory) {
  if (ProbeQuota(directory, kQuotaProbeStep) == UINT64_MAX) return;
  WatchQuota(directory);
  MeasureQuotas();
}

void MeasureQuotas() {
  TightQuotas& quotas = TightQuotas::Get();
  const std::lock_guard probing(quotas.probing);
  std::unique_lock lock(quotas.mutex);
  for (auto next = quotas.by_device.begin(); next != quotas.by_device.end();) {
    const auto each = next++;
    const std::string directory = each->second.directory;
    lock.unlock();
    const std::uint64_t left = ProbeQuota(directory, kAmpleQuotaBytes);
    lock.lock();
    each->second.left_bytes = left;
    if (left == UINT64_MAX) quotas.by_device.erase(each);
  }
}

std::uint64_t QuotaLeft(const std::string& directory) {
  TightQuotas& quotas = TightQuotas::Get();
  std::unique_lock lock(quotas.mutex);
  if (quotas.by_device.empty()) return UINT64_MAX;
  lock.unlock();
  const std::optional<dev_t> device = DeviceOf(directory);
  lock.lock();
  const auto found = device ? quotas.by_device.find(*device) : quotas.by_device.end();
  return found == quotas.by_device.end() ? UINT64_MAX : found->second.left_bytes;
}

}  // namespace coppice
