#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/io/disk/disk.h"
#include "common/replica/membership.h"

namespace coppice::process {

// Joined is a voter's identity, kept in the file `joined` of its data directory
// (docs/internals/formats.md). Its first start writes it, or `snapshot restore`. From then on the
// --initial-* flags are ignored.
struct Joined {
  // The directory ID that an added voter sent to the cluster; kFirstDirectory for a founder.
  std::uint64_t directory = 0;
  std::uint64_t cluster_id = 0;  // 0: the cluster has not answered yet
  NodeId self;                   // 0: restored without --name, and not started yet
  replica::Membership members;   // as of then; later ones are in the state

  bool founder() const { return directory == replica::kFirstDirectory; }
  bool operator==(const Joined&) const = default;
};

// Nothing if there is no such file. DataLoss: it is damaged.
StatusOr<std::optional<Joined>> LoadJoined(io::Disk& disk, const std::string& folder);
// Durable when it returns.
Status SaveJoined(io::Disk& disk, const std::string& folder, const Joined& joined);

}  // namespace coppice::process
