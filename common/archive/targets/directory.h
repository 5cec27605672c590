#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/archive/target.h"
#include "common/io/disk/disk.h"

namespace coppice::archive {

struct DirectoryOptions {
  // Passes each name in a directory to `each`, in any order. The default uses Disk::List, which
  // holds them all at once.
  using Each = std::function<void(std::string_view name)>;
  std::function<Status(const std::string& path, const Each& each)> scan{};
  // A listing holds so many names of a chain at first, and eight times more whenever it needs more.
  // Each batch reads the whole folder, because a directory has no order.
  std::size_t first_batch = 4096;
};

// DirectoryTarget keeps each object in a file. It creates the folders below `root`, but not `root`
// itself, so that it does not fill the disk under a missing mount. `disk` outlives it.
// Thread: as `disk`.
class DirectoryTarget final : public Target {
 public:
  DirectoryTarget(io::Disk& disk, std::string root, DirectoryOptions options = {});

  Status Put(const Name& name, std::string_view bytes) override;
  StatusOr<std::string> Get(const Name& name) override;
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override;
  Status Delete(const Name& name) override;

 private:
  Status RequireRoot() const;
  // Takes the error of reading a folder. Returns OK if that means that it has no objects.
  Status UnlessAbsent(const Status& error, const std::string& path) const;
  Status Scan(const std::string& folder, const DirectoryOptions::Each& each) const;
  // Returns the first files of a chain's folder that follow `after`, in order.
  StatusOr<std::vector<std::string>> ReadBatch(const std::string& folder, const std::string& after,
                                               std::size_t files_max) const;
  // These return false once `visit` has.
  StatusOr<bool> Walk(const std::string& folder, const std::string& after, const Visit& visit);
  StatusOr<bool> WalkChain(const std::string& folder, std::string after, const Visit& visit);

  io::Disk& disk_;
  const std::string root_;
  const DirectoryOptions options_;
};

}  // namespace coppice::archive
