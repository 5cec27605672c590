#pragma once

#include <sys/types.h>

#include <memory>
#include <string>

#include "common/base/status.h"

namespace coppice::ctl {

// ScratchDirectory is a private directory in $TMPDIR. It holds a copy of the cluster's data, so a
// child process removes it even if this one is killed. Thread: one.
class ScratchDirectory {
 public:
  static StatusOr<std::unique_ptr<ScratchDirectory>> Create();
  ~ScratchDirectory();
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  const std::string& path() const { return path_; }

 private:
  ScratchDirectory() = default;
  void StartRemover();

  std::string path_;
  pid_t remover_ = -1;
  int remover_input_ = -1;  // the remover waits for this to be closed
};

}  // namespace coppice::ctl
