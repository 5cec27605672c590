#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/io/activity.h"

namespace coppice::ui {

// CallQueue holds the page's waiting calls in order of arrival. Each occupies one of the metrics
// port's few connections, so the queue is short. When it is full, the caller with the most calls
// in it loses its newest one, so that a flood of guesses displaces only itself. Callers are told
// apart by address, then by connection, then by the user that they name. Pure.
class CallQueue {
 public:
  struct Entry {
    std::uint64_t id = 0;  // ascending
    io::Origin origin{};
    std::string user{};
  };

  explicit CallQueue(std::size_t size_max) : size_max_(size_max) {}

  // Returns the ID of the call to refuse, if the queue was full. It may be the new one.
  std::optional<std::uint64_t> Add(Entry entry);
  void Remove(std::uint64_t id);
  std::optional<std::uint64_t> Take();

 private:
  const std::size_t size_max_;
  std::vector<Entry> entries_;
};

}  // namespace coppice::ui
