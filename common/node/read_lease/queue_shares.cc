#include "common/node/read_lease/queue_shares.h"

#include <iterator>

#include "common/base/check.h"

namespace coppice::node {

void QueueShares::Change(const Path& path, std::size_t removed, std::size_t added) {
  total_ = total_ - removed + added;
  Path branch{};
  for (std::size_t depth = 0; depth < kLevels; ++depth) {
    Level& level = levels_[depth];
    const Path parent = branch;
    branch[depth] = path[depth];
    const auto at = level.weights.try_emplace(branch, 0).first;
    std::size_t& weight = at->second;
    level.ranked.erase({parent, weight, path[depth]});
    weight = weight - removed + added;
    if (weight == 0) {
      level.weights.erase(at);
    } else {
      level.ranked.emplace(parent, weight, path[depth]);
    }
  }
}

QueueShares::Path QueueShares::Heaviest() const {
  COPPICE_CHECK(total_ > 0);
  Path path{};
  for (std::size_t depth = 0; depth < kLevels; ++depth) {
    const auto end = levels_[depth].ranked.upper_bound({path, SIZE_MAX, UINT64_MAX});
    path[depth] = std::get<2>(*std::prev(end));
  }
  return path;
}

}  // namespace coppice::node
