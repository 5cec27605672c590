#include "voter/wal/segment.h"

#include <algorithm>
#include <array>
#include <utility>

#include "common/base/mutant.h"

namespace coppice::wal {
namespace {

constexpr std::uint64_t kZerosChunk = 1U << 20;

Status Fill(io::File& file, const std::string& preamble, std::uint64_t size) {
  COPPICE_RETURN_IF_ERROR(file.Truncate(0));
  std::string bytes = preamble;
  bytes.resize(size);
  return file.WriteAt(0, bytes);
}

std::string UnfinishedPath(const Segment& segment) {
  return segment.path.substr(0, segment.path.size() - kSegmentSuffix.size()) +
         std::string(kUnfinishedSuffix);
}

}  // namespace

StatusOr<Segment> CreateSegment(io::Disk& disk, const std::string& directory,
                                const SegmentHeader& header,
                                const std::optional<HardState>& hard_state,
                                const WalOptions& options, std::uint64_t append_bytes) {
  std::string preamble = EncodeSegmentHeader(header);
  Segment segment;
  segment.last_crc = HeaderCrcOf(preamble);
  if (hard_state) {
    const std::size_t begin = preamble.size();
    AppendHardState(*hard_state, preamble);
    segment.last_crc = HeaderCrcOf(std::string_view(preamble).substr(begin));
  }
  segment.path = directory + "/" + SegmentFileName(header.sequence, header.next_index);
  segment.sequence = header.sequence;
  segment.preamble = segment.end = preamble.size();
  segment.size = std::max<std::uint64_t>(preamble.size(), options.first_zeros_bytes);

  const std::string unfinished = UnfinishedPath(segment);
  COPPICE_ASSIGN_OR_RETURN(segment.file, disk.Open(unfinished, io::Disk::Mode::kCreate));
  Status status = Fill(*segment.file, preamble, segment.size);
  if (status.ok()) status = WriteZerosAhead(segment, segment.end + append_bytes, options);
  if (!status.ok()) {
    // It is in nobody's way: the next attempt, and the next start, take care of it as well.
    (void)disk.Remove(unfinished);
    return status;
  }
  return segment;
}

Status PublishSegment(io::Disk& disk, const std::string& directory, const Segment& segment) {
  COPPICE_RETURN_IF_ERROR(disk.Rename(UnfinishedPath(segment), segment.path));
  return COPPICE_MUTANT(kDropDirectoryFsync) ? OkStatus() : disk.SyncDirectory(directory);
}

std::uint64_t ZerosStepEnd(const Segment& segment, const WalOptions& options) {
  return std::min(segment.size + options.zeros_step_bytes, options.segment_bytes);
}

Status WriteZerosAhead(Segment& segment, std::uint64_t needed, const WalOptions& options) {
  if (needed <= segment.size) return OkStatus();
  const std::uint64_t target = std::max(needed, ZerosStepEnd(segment, options));
  Status status = WriteZeros(*segment.file, segment.size, target);
  if (status.ok()) segment.size = target;
  if (status.code() != StatusCode::kResourceExhausted) return status;
  // A nearly full disk may still take this append, which may be the delete that frees space.
  COPPICE_RETURN_IF_ERROR(WriteZeros(*segment.file, segment.size, needed));
  COPPICE_ASSIGN_OR_RETURN(segment.size, segment.file->Size());
  return OkStatus();
}

Status WriteZeros(io::File& file, std::uint64_t from, std::uint64_t to) {
  // It is never written, so all its pages are the kernel's zero page. A const array would be stored
  // in the program.
  static std::array<char, kZerosChunk> zeros;
  while (from < to) {
    const std::uint64_t size = std::min<std::uint64_t>(zeros.size(), to - from);
    COPPICE_RETURN_IF_ERROR(file.WriteAt(from, std::string_view(zeros.data(), size)));
    from += size;
  }
  return OkStatus();
}

}  // namespace coppice::wal
