#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "common/archive/target.h"
#include "common/archive/targets/location.h"
#include "common/base/time.h"

namespace coppice::learner {

struct ArchiveOptions {
  archive::Location location;
  // Each Archiver has its own target, which it cancels at its end. Null: there is no archive.
  std::function<std::shared_ptr<archive::Target>()> open_target;
  // Set for a directory, in which a listing reads all names: whether the object's file exists.
  // Blocks. Any thread.
  std::function<bool(const archive::Name&)> has_file;
  Micros interval = kSecond;
  Micros base_interval = 24 * 3600 * kSecond;
  std::uint64_t spool_bytes = 1U << 30;
  Micros retention = 0;  // 0: nothing is deleted
  std::int64_t bases_min = 3;

  // Only tests change these.
  Micros stop_wait = 5 * kSecond;  // for the last uploads; 0: they run on the caller's thread
  std::size_t part_bytes = 8U << 20;
  std::uint64_t free_bytes_min = 256U << 20;  // with less, the spool must stay small
};

}  // namespace coppice::learner
