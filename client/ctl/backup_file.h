#pragma once

#include <boost/interprocess/mapped_region.hpp>
#include <memory>
#include <optional>
#include <string>

#include "common/backup/etcd_reader.h"
#include "common/backup/succession.h"

namespace coppice::ctl {

// BackupFile is a backup that is mapped into memory.
class BackupFile {
 public:
  static StatusOr<std::unique_ptr<BackupFile>> Open(const std::string& path,
                                                    backup::EtcdReader::Hash hash);
  const backup::EtcdReader& reader() const { return *reader_; }

 private:
  BackupFile() = default;
  boost::interprocess::mapped_region region_;
  std::optional<backup::EtcdReader> reader_;
};

// DataLoss if the file is empty or corrupt. Blocks while it reads the whole file.
StatusOr<backup::BackupPoint> BackupPointOf(const std::string& path, backup::EtcdReader::Hash hash);

}  // namespace coppice::ctl
