#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "common/load/usage.h"

namespace coppice::load {

// Sketch finds the heaviest names of a stream in fixed memory. When its table is full, it drops
// the half with the smallest shares, and adds the largest dropped cost to the error (lossy
// counting: Manku and Motwani, VLDB 2002). Pure.
//
// Invariant: a name's cost is at most its true cost, and at least that less the error.
class Sketch {
 public:
  static constexpr std::size_t kCapacity = 256;

  Sketch() = default;
  Sketch(const Sketch&) = delete;
  Sketch& operator=(const Sketch&) = delete;

  void Clear();
  // `total` is that of the whole stream so far.
  void Add(std::string_view name, const Cost& cost, const Cost& total);
  Ranking Rank(const Cost& total) const;
  std::size_t size() const { return costs_.size(); }

 private:
  void DropLightHalf(const Cost& total);

  absl::flat_hash_map<std::string, Cost> costs_;
  Cost error_{};
  // Requests come in batches from one connection, so the last name often comes again.
  decltype(costs_)::value_type* last_ = nullptr;
};

}  // namespace coppice::load
