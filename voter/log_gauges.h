#pragma once

#include <atomic>
#include <cstdint>

#include "common/base/metrics.h"
#include "common/base/time.h"
#include "voter/wal/wal.h"

namespace coppice::voter {

// LogGauges holds the last sample of a voter's log. Thread: one samples, and any may scrape.
class LogGauges {
 public:
  // The registry must not be scraped after this is destroyed.
  void AddTo(metrics::Registry& registry) {
    registry.AddGauge("coppice_log_bytes", "Size of the Raft log on disk", {},
                      [this] { return static_cast<double>(bytes_.load()); });
    registry.AddGauge("coppice_log_entries", "Entries in the Raft log", {},
                      [this] { return static_cast<double>(entries_.load()); });
    registry.AddGauge("coppice_stamps_ahead_seconds",
                      "Lead of the newest stamp over the voters' clock", {},
                      [this] { return static_cast<double>(stamps_ahead_.load()) / kSecond; });
  }

  void Sample(const wal::Wal& wal, Micros stamps_ahead) {
    bytes_ = wal.bytes();
    entries_ = wal.last_index().value() + 1 - wal.first_index().value();
    stamps_ahead_ = stamps_ahead;
  }

 private:
  std::atomic<std::uint64_t> bytes_{0};
  std::atomic<std::uint64_t> entries_{0};
  std::atomic<Micros> stamps_ahead_{0};
};

}  // namespace coppice::voter
