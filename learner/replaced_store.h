#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "common/base/status.h"
#include "common/process/host.h"

namespace coppice::learner {

// ReplacedStore keeps the store of a cluster that a learner has only presumed to be gone, because
// it may have writes that no backup has. The folder `replaced` is a whole data directory, which
// this learner never serves. It holds one store at most. Thread: one at a time.
class ReplacedStore {
 public:
  ReplacedStore(process::Storage storage, const std::string& data_dir)
      : storage_(std::move(storage)), data_dir_(data_dir), path_(data_dir + "/replaced") {}

  // Copies the metadata files, while they still describe the old store, which is closed. Fails if
  // the disk lacks the space for a second store of `store_bytes`.
  Status Prepare(std::uint64_t store_bytes);
  // After Prepare, moves the store here. The data directory must no longer refer to it.
  Status MoveIn(const std::string& store_path);
  Status Remove();

  bool exists() const;
  const std::string& path() const { return path_; }

 private:
  const process::Storage storage_;
  const std::string data_dir_;
  const std::string path_;
};

}  // namespace coppice::learner
