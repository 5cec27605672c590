#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"

namespace coppice::process {

// Restored says whether a voter's data directory was made from a backup (coppicectl snapshot
// restore). The cluster that grows from it has an id of its own: learners, proxies and voters of
// the one that was lost, at the same addresses, do not take it for theirs. Until its first start
// it has a store and no log. Kept in the file `restored` (docs/internals/formats.md). Thread: one.
class Restored {
 public:
  // Of the directory `member`. No file: it was not. DataLoss: the file is damaged.
  static StatusOr<Restored> Load(io::Disk& disk, const std::string& member);
  // Durable when it returns. `digest` is not 0.
  static Status Make(io::Disk& disk, const std::string& member, std::uint64_t digest);

  // The id of a cluster that has `id` by its flags.
  std::uint64_t ClusterId(std::uint64_t id) const { return id ^ digest_; }
  // The inverse of ClusterId.
  std::uint64_t FoundersHash(std::uint64_t cluster_id) const { return cluster_id ^ digest_; }
  std::uint64_t digest() const { return digest_; }
  bool awaits_start() const { return awaits_start_; }
  // From now on a log is part of it. Durable when it returns.
  Status Start(io::Disk& disk);

 private:
  static Status Save(io::Disk& disk, const std::string& member, std::uint64_t digest,
                     bool awaits_start);

  std::string member_;
  std::uint64_t digest_ = 0;  // of the backup; 0: it was not restored
  bool awaits_start_ = false;
};

}  // namespace coppice::process
