#pragma once

#include <string>

#include "common/base/status.h"
#include "common/io/disk/disk.h"

// A voter always opens its log as DATA_DIR/member/wal. With --wal-dir that path is a symbolic link,
// so the data directory itself records where its log is. These functions need the real file system.
// Thread: any.
namespace coppice::process {

// Whether member/wal already is, or points to, `wal_dir`.
bool WalIsAt(const std::string& data_dir, const std::string& wal_dir);

// Creates `wal_dir` and points member/wal to it, durably. The caller has checked that member/wal
// holds no log.
Status LinkWal(io::Disk& disk, const std::string& data_dir, const std::string& wal_dir);

}  // namespace coppice::process
