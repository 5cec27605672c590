#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <tuple>

namespace coppice::node {

// QueueShares tracks who occupies a shared queue, so that a full queue can evict from its largest
// consumer (longest queue drop; Suter et al., INFOCOM 1998). Consumers form a tree: an item's path
// names a group, a subgroup and so on, and ends with the item's own number. A group cannot gain
// capacity by spreading over many subgroups. Every call takes logarithmic time. Pure.
class QueueShares {
 public:
  static constexpr std::size_t kLevels = 4;
  using Path = std::array<std::uint64_t, kLevels>;

  // `weight` is positive, and is removed with the path that added it.
  void Add(const Path& path, std::size_t weight) { Change(path, 0, weight); }
  void Remove(const Path& path, std::size_t weight) { Change(path, weight, 0); }
  // Follows the heaviest branch at each level, or the highest number among equals. Requires an
  // item.
  Path Heaviest() const;
  std::size_t total() const { return total_; }

 private:
  // A branch is named by its path, with zeros below its level.
  struct Level {
    std::map<Path, std::size_t> weights;
    std::set<std::tuple<Path, std::size_t, std::uint64_t>> ranked;  // parent, weight, number
  };

  void Change(const Path& path, std::size_t removed, std::size_t added);

  std::array<Level, kLevels> levels_;
  std::size_t total_ = 0;
};

}  // namespace coppice::node
