#pragma once

#include <optional>
#include <string>

#include "common/backup/etcd_reader.h"
#include "common/base/status.h"
#include "common/process/data_dir/joined_file.h"
#include "common/process/host.h"

namespace coppice::ctl {

struct RestoreTarget {
  std::string data_dir;
  std::string wal_dir;  // empty: the log goes in data_dir
  // From the --initial-* flags. Without it, the flags of the voter's first start give the members.
  std::optional<process::Joined> identity;
};

// Creates a voter's data directory with the contents of `backup`. The directory must be missing or
// empty, and is so again after an error.
Status RestoreVoter(const backup::EtcdReader& backup, const RestoreTarget& target,
                    const backup::EtcdReader::FillOptions& options,
                    const process::Storage& storage);

}  // namespace coppice::ctl
