#include "common/process/quota_time.h"

#include <ctime>
#include <utility>

#include "common/io/cgroup.h"

namespace coppice::process {

QuotaTime::QuotaTime(io::Loop& loop, Host& host, std::shared_ptr<Cores> cores, bool refreshes)
    : loop_(loop), host_(host), cores_(std::move(cores)), refreshes_(refreshes) {}

Micros QuotaTime::Take() {
  static_assert(CLOCKS_PER_SEC == kSecond);
  const double cores = Quota();
  const Micros before = std::exchange(used_, cores > 0 ? std::clock() : 0);
  if (before == 0 || used_ == 0) return 0;
  return static_cast<Micros>(static_cast<double>(used_ - before) / cores);
}

double QuotaTime::Quota() {
  if (loop_.watch()->thread() == 0) return 0;  // a driven loop has no process of its own
  if (refreshes_ && loop_.now() >= refresh_at_) Refresh();
  return cores_->load();
}

// A container can be resized. Reading its quota may wait for kernel locks, so a worker does that.
void QuotaTime::Refresh() {
  refresh_at_ = loop_.now() + 5 * kSecond;
  if (worker_ == nullptr) {
    worker_ = host_.MakeWorker(loop_, "cpu-quota", Host::Urgency::kOneWaits);
  }
  worker_->Run([cores = cores_] { cores->store(io::ReadCpuQuota()); }, [] {});
}

}  // namespace coppice::process
