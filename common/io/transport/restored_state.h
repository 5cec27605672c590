#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace coppice::io {

// RestoredState summarizes the store that a restore gave a voter. Raft assumes that all voters
// start from the same state, so they compare these in their Hellos. A plain value.
struct RestoredState {
  std::uint64_t backup = 0;  // the file's digest; 0: not restored, or first started before 0.5
  std::int64_t revision = 0;
  bool auth_enabled = false;
  std::uint32_t checksum = 0;  // of all rows but the keys, which the backup alone determines

  bool operator==(const RestoredState&) const = default;
};

std::string EncodeRestoredState(const RestoredState& state);
// Returns the default value if `bytes` is too short.
RestoredState DecodeRestoredState(std::string_view bytes);
// Names the difference between two unequal states. The subject of the phrase is the other voter.
std::string DescribeDifference(const RestoredState& ours, const RestoredState& theirs);

}  // namespace coppice::io
