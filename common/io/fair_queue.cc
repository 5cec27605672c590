#include "common/io/fair_queue.h"

#include <iterator>

#include "common/base/check.h"
#include "common/base/rng.h"

namespace coppice::io {

Flow FlowOf(const Origin& client) {
  if (client.port == 0) return {client.low, client.high};  // a forwarding node, and its client
  return {Mix64(client.high) + client.low, client.port};
}

void FlowWeights::Change(const Flow& flow, std::uint64_t id, std::size_t removed,
                         std::size_t added) {
  if (removed == added) return;
  const Path path{flow[0], flow[1], flow[2], id};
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

std::uint64_t FlowWeights::Heaviest() const {
  COPPICE_CHECK(total_ > 0);
  Path path{};
  for (std::size_t depth = 0; depth < kLevels; ++depth) {
    const auto end = levels_[depth].ranked.upper_bound({path, SIZE_MAX, UINT64_MAX});
    path[depth] = std::get<2>(*std::prev(end));
  }
  return path.back();
}

}  // namespace coppice::io
