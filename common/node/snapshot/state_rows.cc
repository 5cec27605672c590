#include "common/node/snapshot/state_rows.h"

#include <algorithm>
#include <cctype>

#include "common/base/coding.h"
#include "common/compat/previous_release.h"

namespace coppice::node {
namespace {

using Family = mvcc::KvEngine::Family;

constexpr std::uint64_t kPartIsLast = 1;
constexpr std::uint64_t kPartHasHistoryBytes = 4;
constexpr std::uint64_t kPartHasChunk = 8;
constexpr std::uint64_t kSnapshotFilesMax = 1U << 20;
constexpr std::uint64_t kSnapshotFileBytesMax = std::uint64_t{1} << 40;

bool ReadFamily(WireReader& reader, Family& family) {
  std::uint64_t number = 0;
  if (!reader.Varint(number) || number > static_cast<std::uint64_t>(Family::kMeta)) return false;
  family = static_cast<Family>(number);
  return true;
}

void PutBytes(std::string& out, std::string_view bytes) {
  PutVarint(out, bytes.size());
  out.append(bytes);
}

bool ReadChunk(WireReader& reader, StatePart::Chunk& chunk) {
  std::uint64_t files = 0;
  if (!reader.Varint(chunk.offset) || !reader.Varint(files) || files > kSnapshotFilesMax) {
    return false;
  }
  while (chunk.files.size() < files) {
    std::string_view name;
    std::uint64_t size = 0;
    if (!reader.Bytes(name) || !reader.Varint(size)) return false;
    if (!mvcc::IsCheckpointFileName(name) || size > kSnapshotFileBytesMax) return false;
    chunk.files.push_back({std::string(name), size});
  }
  std::string_view bytes;
  reader.Raw(reader.left(), bytes);
  chunk.bytes = bytes;
  return true;
}

}  // namespace

std::uint64_t TotalSize(const std::vector<mvcc::CheckpointFile>& files) {
  std::uint64_t total = 0;
  for (const mvcc::CheckpointFile& file : files) total += file.size;
  return total;
}

std::string EncodeStateQuestion(const StateQuestion& question) {
  std::string out;
  PutVarint(out, question.snapshot);
  PutVarint(out, static_cast<std::uint64_t>(question.family));
  PutBytes(out, question.from);
  PutVarint(out, question.skip);
  PutVarint(out, question.index_bytes_max);
  PutVarint(out, question.disk_bytes_max);
  PutBytes(out, question.files.format);
  PutVarint(out, question.files.bytes_max);
  PutVarint(out, question.files.received);
  return out;
}

bool DecodeStateQuestion(std::string_view bytes, StateQuestion& question) {
  WireReader reader(bytes);
  std::string_view from;
  std::string_view format;
  std::uint64_t skip = 0;
  if (!reader.Varint(question.snapshot) || !ReadFamily(reader, question.family) ||
      !reader.Bytes(from) || !reader.Varint(skip) || skip > StateQuestion::kSkipMax ||
      !reader.Varint(question.index_bytes_max) || !reader.Varint(question.disk_bytes_max) ||
      !reader.Bytes(format)) {
    return false;
  }
  question.from = from;
  question.skip = skip;
  question.files.format = format;
  return reader.Varint(question.files.bytes_max) && reader.Varint(question.files.received);
}

void BeginStatePart(const StatePart& part, std::string& out) {
  PutVarint(out, part.snapshot);
  PutVarint(out, part.applied.value());
  PutVarint(out, part.term.value());
  PutVarint(out, (part.last ? kPartIsLast : 0) | (part.skips ? compat::kSenderSkips : 0) |
                     (part.history_bytes != 0 ? kPartHasHistoryBytes : 0) |
                     (part.chunk ? kPartHasChunk : 0));
  if (part.history_bytes != 0) PutVarint(out, part.history_bytes);
  if (!part.chunk) return;
  PutVarint(out, part.chunk->offset);
  PutVarint(out, part.chunk->files.size());
  for (const mvcc::CheckpointFile& file : part.chunk->files) {
    PutBytes(out, file.name);
    PutVarint(out, file.size);
  }
}

void AddStateRow(Family family, std::string_view key, std::string_view value, std::string& out) {
  PutVarint(out, static_cast<std::uint64_t>(family));
  PutBytes(out, key);
  PutBytes(out, value);
}

bool DecodeStatePart(std::string_view bytes, StatePart& part) {
  WireReader reader(bytes);
  std::uint64_t applied = 0;
  std::uint64_t term = 0;
  std::uint64_t flags = 0;
  if (!reader.Varint(part.snapshot) || !reader.Varint(applied) || !reader.Varint(term) ||
      !reader.Varint(flags)) {
    return false;
  }
  part.applied = Index(applied);
  part.term = Term(term);
  part.last = (flags & kPartIsLast) != 0;
  if ((flags & kPartHasHistoryBytes) != 0 && !reader.Varint(part.history_bytes)) return false;
  if ((flags & kPartHasChunk) != 0) {
    part.chunk = StatePart::Chunk{};
    return ReadChunk(reader, *part.chunk);
  }
  while (!reader.done()) {
    Family family{};
    std::string_view key;
    std::string_view value;
    if (!ReadFamily(reader, family) || !reader.Bytes(key) || !reader.Bytes(value)) return false;
    part.rows.push_back({family, std::string(key), std::string(value)});
  }
  return true;
}

}  // namespace coppice::node
