#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/backup/etcd_file.h"
#include "common/base/check.h"
#include "common/mvcc/store.h"
#include "voter/attach/link.h"

namespace coppice::attach {

// TestSnapshot is what an etcd with this store's history would send for Maintenance.Snapshot.
class TestSnapshot final : public SnapshotFile {
 public:
  explicit TestSnapshot(mvcc::Store& store) {
    const auto rows = store.engine()->TakeSnapshot();
    backup::EtcdFile file(*rows);
    COPPICE_CHECK(file.Measure([] { return true; }).ok());
    while (file.Next(1U << 20, bytes_).value()) {
    }
  }
  std::string_view bytes() const override { return bytes_; }

 private:
  std::string bytes_;
};

}  // namespace coppice::attach
