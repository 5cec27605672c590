#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "common/base/status.h"

namespace coppice::backup {

// BoltReader reads a bbolt database, whoever wrote it. Nothing in it is trusted: a page that is
// outside the file, of another kind, used twice or not in order is DataLoss, which names it. Pure:
// `file` is all of the database, and outlives the reader. Thread: any.
class BoltReader {
 public:
  // DataLoss: it is no bbolt database, or part of it is missing.
  static StatusOr<BoltReader> Open(std::string_view file);

  using Visit = std::function<Status(std::string_view key, std::string_view value)>;
  // The items of a bucket, in the order of their keys; none if there is no such bucket. Ends with
  // the first error that `visit` returns. Keys below `from` are left out.
  Status Scan(std::string_view bucket, const Visit& visit, std::string_view from = {}) const;
  // Their names, in order.
  Status ScanBuckets(const std::function<Status(std::string_view name)>& visit) const;

  std::uint64_t bytes() const { return pages_ * page_bytes_; }  // without what follows it

 private:
  class Walk;

  std::string_view file_;
  std::uint64_t page_bytes_ = 0;
  std::uint64_t pages_ = 0;
  std::uint64_t root_ = 0;
};

}  // namespace coppice::backup
