#include "test/sim/regions.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/rng.h"

namespace coppice::sim {

int Regions::Of(int host) const {
  if (host < hosts_at_home) return 0;
  Rng rng(placement, static_cast<std::uint64_t>(host));
  return static_cast<int>(rng.Below(static_cast<std::uint64_t>(count)));
}

Micros Regions::Between(int host, int other) const {
  const int a = Of(host);
  const int b = Of(other);
  return a == b ? 0 : round_trips[static_cast<std::size_t>(a + b - 1)];
}

Micros Regions::Widest() const {
  if (count == 1) return 0;
  return count == 2 ? round_trips[0] : *std::max_element(round_trips.begin(), round_trips.end());
}

std::string Regions::ToString() const {
  if (count == 1) return {};
  return fmt::format(", {} regions up to {} ms apart{}", count, Widest() / kMillisecond,
                     zones ? " as zones" : "");
}

}  // namespace coppice::sim
