#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/process/host.h"
#include "learner/identity_file.h"

namespace coppice::learner {

// KeptStores holds the stores of the clusters that a learner has left, and corrupt stores, because
// each may be the last copy of its data. Each is a whole data directory, kept/N, which this learner
// never serves.
//
// That directory is assembled in kept/new. The store moves there before store.place stops naming
// it, so no release can take it for an obsolete one after a crash. Thread: any; all state is on the
// disk. Keep, Discard and Recover need the current store to be closed.
class KeptStores {
 public:
  // How the log line about a newly kept store begins.
  static constexpr std::string_view kOldCluster = "the old cluster's data is kept in";
  static constexpr std::string_view kCorrupt = "the corrupt store is kept in";

  KeptStores(process::Storage storage, std::string data_dir)
      : storage_(std::move(storage)), data_dir_(std::move(data_dir)) {}

  // Sets the current store aside, with its `identity`. The next start begins with an empty one.
  // After an error or a crash, Recover leaves the store either current or kept.
  Status Keep(const Identity& identity, std::string_view what = kOldCluster) const;
  // The next start deletes the current store and begins with an empty one.
  Status Discard() const;
  // Completes a Keep that was interrupted after moving the store. Returns whether there was one.
  StatusOr<bool> Recover() const;

  // Returns the paths, oldest first. They include the directory `replaced` of release 0.14.
  std::vector<std::string> List() const;
  Status Delete(const std::string& path) const { return storage_.remove_engine(path); }
  StatusOr<std::uint64_t> FreeBytes() const { return storage_.disk->FreeBytes(data_dir_); }

 private:
  Status CopyToStaging(const std::string& name) const;
  Status Publish(std::string_view what) const;
  StatusOr<std::vector<std::uint64_t>> Numbers() const;

  const process::Storage storage_;
  const std::string data_dir_;
  const std::string root_ = data_dir_ + "/kept";
  const std::string staging_ = root_ + "/new";
};

}  // namespace coppice::learner
