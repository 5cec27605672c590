#include "common/load/sketch.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/status.h"

namespace coppice::load {

void Sketch::Clear() {
  costs_.clear();
  error_ = {};
  last_ = nullptr;
}

void Sketch::Add(std::string_view name, const Cost& cost, const Cost& total) {
  name = name.substr(0, kNameBytesMax);
  if (last_ == nullptr || last_->first != name) last_ = &*costs_.try_emplace(ToAbsl(name)).first;
  AddTo(last_->second, cost);
  if (costs_.size() == kCapacity) DropLightHalf(total);
}

void Sketch::DropLightHalf(const Cost& total) {
  std::vector<std::pair<double, decltype(costs_)::iterator>> shares;
  shares.reserve(costs_.size());
  for (auto it = costs_.begin(); it != costs_.end(); ++it) {
    shares.emplace_back(LargestShare(it->second, total), it);
  }
  const auto middle = shares.begin() + kCapacity / 2;
  std::nth_element(shares.begin(), middle, shares.end(),
                   [](const auto& a, const auto& b) { return a.first < b.first; });
  // Dropping all ties keeps the result independent of the table's order.
  const double cutoff = middle->first;
  Cost dropped{};
  for (const auto& [share, it] : shares) {
    if (share > cutoff) continue;
    RaiseTo(dropped, it->second);
    costs_.erase(it);
  }
  AddTo(error_, dropped);
  last_ = nullptr;
}

Ranking Sketch::Rank(const Cost& total) const {
  Ranking ranking{.rows = {}, .error = error_};
  ranking.rows.reserve(costs_.size());
  for (const auto& [name, cost] : costs_) ranking.rows.push_back({name, cost});
  ranking.Trim(kRowsMax, total);
  return ranking;
}

}  // namespace coppice::load
