#pragma once

#include <string>
#include <utility>

#include "common/archive/target.h"
#include "common/io/disk/disk.h"

namespace coppice::archive {

// DirectoryTarget keeps each object in a file. It creates the folders below `root`, but not `root`
// itself, so that it does not fill the disk under a missing mount. `disk` outlives it.
// Thread: as `disk`.
class DirectoryTarget final : public Target {
 public:
  DirectoryTarget(io::Disk& disk, std::string root) : disk_(disk), root_(std::move(root) + "/") {}

  Status Put(const Name& name, std::string_view bytes) override;
  StatusOr<std::string> Get(const Name& name) override;
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override;
  Status Delete(const Name& name) override;

 private:
  Status RequireRoot() const;
  bool IsFile(const std::string& path) const;
  // Returns false once `visit` has.
  StatusOr<bool> Walk(const std::string& folder, const std::string& after, const Visit& visit);

  io::Disk& disk_;
  const std::string root_;
};

}  // namespace coppice::archive
