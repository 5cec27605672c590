#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "common/archive/target.h"
#include "common/archive/targets/location.h"

namespace coppice::archive {

// S3Target keeps the objects in a bucket, through libcurl. It follows no redirect, and contacts
// only the bucket's URL or the HTTP proxy of the environment. Unavailable is an error that may pass
// by itself. Thread: built on main's, then any.
class S3Target final : public Target {
 public:
  S3Target(Location location, int attempts);
  ~S3Target() override;

  Status Put(const Name& name, std::string_view bytes) override;
  StatusOr<std::string> Get(const Name& name) override;
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override;
  Status Delete(const Name& name) override;
  void Cancel() override { canceled_ = true; }

 private:
  class Connection;

  std::string UrlOf(const Name& name) const;
  StatusOr<std::string> Request(std::string_view method, const std::string& url,
                                std::string_view body = {});

  const Location location_;
  const int attempts_;
  std::atomic<bool> canceled_{false};
  std::mutex mutex_;
  std::vector<std::unique_ptr<Connection>> idle_;  // guarded by mutex_
};

}  // namespace coppice::archive
