#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "voter/attach/link.h"

namespace coppice::attach {

// Download is a snapshot in a file without a name, so a crash leaves nothing behind. Its methods
// wait for the disk. Thread: any, one at a time until Finish.
class Download final : public SnapshotFile {
 public:
  explicit Download(std::string directory) : directory_(std::move(directory)) {}
  ~Download() override;
  Download(const Download&) = delete;
  Download& operator=(const Download&) = delete;

  // Fails unless the disk also has room for the `remaining` bytes.
  void Append(std::string_view bytes, std::uint64_t remaining);
  const Status& status() const { return status_; }  // the first error of any call
  // Maps the file, and returns status().
  Status Finish();
  std::string_view bytes() const override { return {static_cast<const char*>(mapped_), size_}; }

 private:
  void Failed(std::string_view what);

  const std::string directory_;
  int fd_ = -1;
  std::size_t size_ = 0;
  void* mapped_ = nullptr;
  Status status_;
};

}  // namespace coppice::attach
