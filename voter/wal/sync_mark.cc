#include "voter/wal/sync_mark.h"

#include <fmt/format.h>

#include <cstdint>
#include <utility>

#include "common/base/checked_bytes.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "voter/wal/format.h"

namespace coppice::wal {
namespace {

constexpr std::uint64_t kSyncMarkMagic = 0x31636e7953574301;
constexpr std::size_t kSyncMarkBytes = 8 + 16 + 16 + 4;  // magic, owner, sequence and end, CRC32C

}  // namespace

SyncMark::SyncMark(io::Disk& disk, std::string directory, const Owner& owner)
    : disk_(disk),
      directory_(std::move(directory)),
      path_(fmt::format("{}/{}", directory_, kSyncMarkName)) {
  PutLe(prefix_, kSyncMarkMagic);
  PutLe(prefix_, owner.cluster_id);
  PutLe(prefix_, owner.node_id);
}

StatusOr<std::uint64_t> SyncMark::Check(const Segment& last) const {
  const auto file = disk_.Open(path_, io::Disk::Mode::kMustExist);
  if (file.status().code() == StatusCode::kNotFound) return 0;
  COPPICE_RETURN_IF_ERROR(file.status());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR((*file)->ReadAt(0, kSyncMarkBytes, bytes));
  if (bytes.size() != kSyncMarkBytes || !bytes.starts_with(prefix_) ||
      !CheckedBody(kSyncMarkMagic, bytes)) {
    COPPICE_LOG(kWarn, "ignoring {}: it is incomplete, corrupt or from another log", path_);
    return 0;
  }
  const auto sequence = GetLe<std::uint64_t>(bytes.data() + prefix_.size());
  const auto end = GetLe<std::uint64_t>(bytes.data() + prefix_.size() + 8);
  if (last.sequence > sequence) return 0;
  if (last.sequence == sequence && last.end >= end) return end;
  const Status damage = DamagedAt(
      last.path, last.end,
      sequence == last.sequence
          ? fmt::format("its valid records end here, but it was synced up to offset {}", end)
          : fmt::format("the log ends here, but segment number {:x} was synced and is missing",
                        sequence));
  return MakeStatus(damage.code(),
                    fmt::format("{}. If no other voter is left, restore a backup, or remove {} to "
                                "give up all writes after the damage. Copy the directory first: "
                                "that fails if the store is already past the damage",
                                MessageOf(damage), path_));
}

Status SyncMark::Record(const Segment& last) {
  const Status status = Write(last);
  return status.code() == StatusCode::kResourceExhausted ? OkStatus() : status;
}

Status SyncMark::Write(const Segment& last) {
  if (file_ == nullptr) {
    COPPICE_ASSIGN_OR_RETURN(file_, disk_.Open(path_, io::Disk::Mode::kCreate));
  }
  std::string bytes = prefix_;
  PutLe(bytes, last.sequence);
  PutLe(bytes, last.end);
  AppendChecksum(bytes);
  return file_->WriteAt(0, bytes);
}

Status SyncMark::Reset() {
  const Status removed = disk_.Remove(path_);
  if (removed.code() == StatusCode::kNotFound) return OkStatus();
  return removed.ok() ? disk_.SyncDirectory(directory_) : removed;
}

}  // namespace coppice::wal
