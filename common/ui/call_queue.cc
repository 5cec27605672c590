#include "common/ui/call_queue.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace coppice::ui {

std::optional<std::uint64_t> CallQueue::Add(Entry entry) {
  entries_.push_back(std::move(entry));
  if (entries_.size() <= size_max_) return std::nullopt;
  std::tuple<int, int, int, std::uint64_t> heaviest;
  for (const Entry& each : entries_) {
    int of_address = 0;
    int of_connection = 0;
    int of_user = 0;
    for (const Entry& other : entries_) {
      if (other.origin.high != each.origin.high || other.origin.low != each.origin.low) continue;
      ++of_address;
      if (other.origin.port == each.origin.port) ++of_connection;
      if (other.user == each.user) ++of_user;
    }
    heaviest = std::max(heaviest, std::tuple(of_address, of_connection, of_user, each.id));
  }
  const std::uint64_t refused = std::get<std::uint64_t>(heaviest);
  Remove(refused);
  return refused;
}

void CallQueue::Remove(std::uint64_t id) {
  std::erase_if(entries_, [id](const Entry& entry) { return entry.id == id; });
}

std::optional<std::uint64_t> CallQueue::Take() {
  if (entries_.empty()) return std::nullopt;
  const std::uint64_t id = entries_.front().id;
  entries_.erase(entries_.begin());
  return id;
}

}  // namespace coppice::ui
