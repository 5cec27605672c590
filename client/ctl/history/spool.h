#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "client/ctl/exit.h"

namespace coppice::ctl {

// Returns $TMPDIR, or else /tmp.
std::string TemporaryDirectory();

// Spool stores values until they are written. The first `memory_bytes` stay in memory, and the rest
// go to an unlinked file in $TMPDIR that only the user can read. Thread: one.
class Spool {
 public:
  struct Place {
    std::uint64_t offset = 0;
    std::size_t bytes = 0;
  };

  explicit Spool(std::size_t memory_bytes = 32U << 20) : memory_bytes_(memory_bytes) {}
  ~Spool();
  Spool(const Spool&) = delete;
  Spool& operator=(const Spool&) = delete;

  Outcome Add(std::string_view value, Place& place);
  Outcome Read(Place place, std::string& value) const;

 private:
  const std::size_t memory_bytes_;
  std::string memory_;  // does not grow once the file exists
  int file_ = -1;
  std::uint64_t size_ = 0;
};

}  // namespace coppice::ctl
