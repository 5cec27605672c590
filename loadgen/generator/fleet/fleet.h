#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/rpc/client.h"
#include "loadgen/generator/fleet/outages.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/report.h"

namespace coppice::loadgen {

// Fleet holds what the agents and the publisher of one process share. Thread: the loop's.
struct Fleet {
  explicit Fleet(const Options& run_options);

  // Counts a request that was sent at `sent`. The requests of the start are not measured.
  void CountReply(std::size_t series, Time sent);
  void CountError(const Status& error);

  const Options& options;
  const io::SystemClock clock{};
  io::Loop loop{"loadgen"};
  const std::shared_ptr<rpc::ClientPool> pool = rpc::MakeClientPool(loop);
  Rng rng;
  Outages outages;
  std::vector<std::size_t> agents_at;  // by target
  std::function<void()> on_all_up;
  bool measuring = false;
  std::int64_t measuring_since_unix_us = 0;
  std::string last_error;
  RunResult result;
};

// A fleet's keys are PREFIXconfig/N, PREFIXgroups/GROUP/MEMBER and PREFIXgroups/GROUP/note.
std::string ConfigPrefix(const Options& options);
std::string GroupPrefix(const Options& options, std::size_t agent);
// Returns the number after a key's last slash, or SIZE_MAX.
std::size_t NumberOfKey(std::string_view key);

// A value begins with the wall clock's time at which it was sent.
std::string StampedValue(const Options& options, std::int64_t unix_us);
std::int64_t StampOf(std::string_view value);  // 0 if it has none

}  // namespace coppice::loadgen
