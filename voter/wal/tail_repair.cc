#include "voter/wal/tail_repair.h"

#include <algorithm>
#include <string>

#include "common/base/crc32c.h"
#include "voter/wal/recovery.h"

namespace coppice::wal {
namespace {

// Calls visit(offset, bytes) for the parts of [from, to), until one fails.
template <typename Visit>
Status ForEachChunk(const Segment& segment, std::uint64_t from, std::uint64_t to, Visit visit) {
  std::string bytes;
  for (std::uint64_t at = from; at < to; at += bytes.size()) {
    COPPICE_RETURN_IF_ERROR(
        segment.file->ReadAt(at, std::min(to - at, kRecoveryChunkBytes), bytes));
    if (bytes.empty()) return DamagedAt(segment.path, at, "the file shrank while it was read");
    COPPICE_RETURN_IF_ERROR(visit(at, bytes));
  }
  return OkStatus();
}

StatusOr<std::uint32_t> ChecksumFrom(const Segment& segment, std::uint64_t from) {
  std::uint32_t crc = 0;
  const auto add = [&crc](std::uint64_t /*at*/, const std::string& bytes) {
    crc = Crc32c(crc, bytes);
    return OkStatus();
  };
  COPPICE_RETURN_IF_ERROR(ForEachChunk(segment, from, segment.end, add));
  return crc;
}

}  // namespace

// After a failed sync, Linux keeps the pages in its cache but treats them as written. They must
// therefore be written again, or else be read back from the disk.
Status MakeDurable(Segment& segment, std::uint64_t from) {
  io::File& file = *segment.file;
  Status rewritten = ForEachChunk(
      segment, from, segment.end,
      [&file](std::uint64_t at, const std::string& bytes) { return file.WriteAt(at, bytes); });
  if (rewritten.ok()) return file.Sync();
  if (rewritten.code() != StatusCode::kResourceExhausted) return rewritten;
  COPPICE_ASSIGN_OR_RETURN(const std::uint32_t cached, ChecksumFrom(segment, from));
  COPPICE_RETURN_IF_ERROR(file.Sync());
  if (!file.DropCache()) return rewritten;
  COPPICE_ASSIGN_OR_RETURN(const std::uint32_t stored, ChecksumFrom(segment, from));
  return stored == cached ? OkStatus() : rewritten;
}

Status EraseTornWrite(Segment& segment, std::uint64_t to) {
  io::File& file = *segment.file;
  const auto erase = [&file](std::uint64_t at, const std::string& bytes) {
    const std::size_t last = bytes.find_last_not_of('\0');
    return last == std::string::npos ? OkStatus() : WriteZeros(file, at, at + last + 1);
  };
  COPPICE_RETURN_IF_ERROR(ForEachChunk(segment, segment.end, to, erase));
  const Status synced = file.Sync();
  return synced.ok() ? synced : MakeStatus(StatusCode::kInternal, MessageOf(synced));
}

}  // namespace coppice::wal
