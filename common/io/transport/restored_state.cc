#include "common/io/transport/restored_state.h"

#include <fmt/format.h>

#include "common/base/coding.h"

namespace coppice::io {

std::string EncodeRestoredState(const RestoredState& state) {
  std::string out;
  PutLe(out, state.backup);
  PutLe(out, static_cast<std::uint64_t>(state.revision));
  PutLe(out, static_cast<std::uint8_t>(state.auth_enabled ? 1 : 0));
  PutLe(out, state.checksum);
  return out;
}

RestoredState DecodeRestoredState(std::string_view bytes) {
  WireReader in(bytes);
  RestoredState state;
  std::uint64_t revision = 0;
  std::uint8_t auth_enabled = 0;
  if (!in.Fixed(state.backup) || !in.Fixed(revision) || !in.Fixed(auth_enabled) ||
      !in.Fixed(state.checksum)) {
    return {};
  }
  state.revision = static_cast<std::int64_t>(revision);
  state.auth_enabled = auth_enabled != 0;
  return state;
}

std::string DescribeDifference(const RestoredState& ours, const RestoredState& theirs) {
  if (theirs.backup == 0) return "was not restored from a backup, and this voter was";
  if (ours.backup == 0) return "was restored from a backup, and this voter was not";
  if (ours.backup != theirs.backup) {
    return fmt::format("was restored from a different backup (digest {:x}; ours is {:x})",
                       theirs.backup, ours.backup);
  }
  std::string options;
  if (ours.revision != theirs.revision) {
    options =
        fmt::format("--bump-revision (revision {}; ours is {})", theirs.revision, ours.revision);
  }
  if (ours.auth_enabled != theirs.auth_enabled) {
    options += fmt::format("{}--without-auth (authentication is {} there)",
                           options.empty() ? "" : " and ", theirs.auth_enabled ? "on" : "off");
  }
  if (!options.empty()) return "was restored with a different " + options;
  return "was restored with different users, roles, leases or read lease prefixes (by another "
         "release of coppicectl, or with --without-auth)";
}

}  // namespace coppice::io
