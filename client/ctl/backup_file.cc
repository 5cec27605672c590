#include "client/ctl/backup_file.h"

#include <fmt/format.h>

#include <boost/interprocess/file_mapping.hpp>
#include <filesystem>
#include <system_error>
#include <utility>

namespace coppice::ctl {
namespace {

// Returns the format that the file's magic number names, or "". A backup starts with zeros.
std::string_view CompressionOf(std::string_view file) {
  if (file.starts_with("\x1f\x8b")) return "gzip";
  if (file.starts_with("\x28\xb5\x2f\xfd")) return "zstd";
  if (file.starts_with("\xfd\x37\x7a\x58\x5a")) return "xz";
  if (file.starts_with("\x04\x22\x4d\x18")) return "lz4";
  if (file.starts_with("BZh")) return "bzip2";
  if (file.starts_with("PK\x03\x04")) return "zip";
  return {};
}

}  // namespace

StatusOr<std::unique_ptr<BackupFile>> BackupFile::Open(const std::string& path,
                                                       backup::EtcdReader::Hash hash) {
  namespace ipc = boost::interprocess;
  if (std::error_code ignored; std::filesystem::file_size(path, ignored) == 0) {
    return MakeStatus(StatusCode::kDataLoss, "cannot read it as a backup: the file is empty");
  }
  if (std::error_code ignored; std::filesystem::is_directory(path, ignored)) {
    return MakeStatus(StatusCode::kNotFound,
                      "cannot read it as a backup: it is a directory. `snapshot save --data-dir` "
                      "makes a backup from a data directory or a kept store");
  }
  std::unique_ptr<BackupFile> opened(new BackupFile());
  try {
    opened->region_ =
        ipc::mapped_region(ipc::file_mapping(path.c_str(), ipc::read_only), ipc::read_only);
  } catch (const ipc::interprocess_exception& error) {
    return MakeStatus(StatusCode::kNotFound,
                      fmt::format("cannot read it as a backup: {}", error.what()));
  }
  const std::string_view bytes(static_cast<const char*>(opened->region_.get_address()),
                               opened->region_.get_size());
  if (const std::string_view format = CompressionOf(bytes); !format.empty()) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("it is compressed with {}; decompress it first", format));
  }
  COPPICE_ASSIGN_OR_RETURN(auto reader, backup::EtcdReader::Open(bytes, hash));
  opened->reader_.emplace(std::move(reader));
  return opened;
}

StatusOr<backup::BackupPoint> BackupPointOf(const std::string& path,
                                            backup::EtcdReader::Hash hash) {
  COPPICE_ASSIGN_OR_RETURN(const auto file, BackupFile::Open(path, hash));
  return backup::ReadBackupPoint(file->reader());
}

}  // namespace coppice::ctl
