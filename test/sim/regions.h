#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "common/base/time.h"

namespace coppice::sim {

// Regions says where the hosts of a run are, and how far apart. Region 0 is home.
struct Regions {
  static constexpr int kCountMax = 3;
  static constexpr Micros kRoundTripMin = 30 * kMillisecond;
  static constexpr Micros kRoundTripMax = 150 * kMillisecond;

  int count = 1;
  std::uint64_t placement = 0;                  // seeds each host's region
  int hosts_at_home = 0;                        // the hosts numbered below this are in region 0
  std::array<Micros, kCountMax> round_trips{};  // of the pairs 0-1, 0-2 and 1-2
  bool zones = false;                           // each node is given its region as --zone

  int Of(int host) const;
  // The host's --zone; empty: none.
  std::string ZoneOf(int host) const { return zones ? ZoneName(Of(host)) : std::string(); }
  static std::string ZoneName(int region) { return "region-" + std::to_string(region); }
  // What the distance adds to a round trip; 0 within a region.
  Micros Between(int host, int other) const;
  Micros Widest() const;
  // For a plan's description; empty if there is one region.
  std::string ToString() const;
};

}  // namespace coppice::sim
