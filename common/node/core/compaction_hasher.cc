#include "common/node/core/compaction_hasher.h"

#include "common/base/log.h"

namespace coppice::node {

CompactionHasher::CompactionHasher(io::Turns& turns, process::Host& host, mvcc::Store& store)
    : turns_(turns),
      store_(store),
      worker_(host.MakeWorker(turns.loop(), "compact-hash", process::Host::Urgency::kOneWaits)) {}

void CompactionHasher::Step(Time now, Micros delay_max) {
  if (!store_.upkeep().HasUnhashedCompactions() || worker_ == nullptr) return;
  if (effort_ == nullptr) {
    began_ = now;
    effort_ = std::make_shared<LongEffort>(nullptr);
    return worker_->Run([this, effort = effort_] { store_.upkeep().HashCompactions(effort.get()); },
                        [this] {
                          effort_ = nullptr;
                          turns_.Now();
                        });
  }
  if (now - began_ < delay_max) return;
  COPPICE_LOG(kInfo,
              "hashing a compaction has taken {} s; skipping it to free the space. HashKV will not "
              "remember this compaction",
              (now - began_) / kSecond);
  effort_->Cancel();
  store_.upkeep().SkipCompactionHashes();
}

void CompactionHasher::Stop() {
  if (effort_ != nullptr) effort_->Cancel();
  worker_.reset();
}

}  // namespace coppice::node
