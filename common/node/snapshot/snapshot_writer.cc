#include "common/node/snapshot/snapshot_writer.h"

#include <string_view>

#include "common/base/mutant.h"

namespace coppice::node {
namespace {

// Larger syncs would hold up a Raft log on the same disk, and look like a hang on a slow one.
constexpr std::uint64_t kSnapshotSyncBytes = 8U << 20;

Status BadSnapshot(std::string_view why) {
  return MakeStatus(StatusCode::kDataLoss, "its snapshot is unusable: " + std::string(why));
}

}  // namespace

Status SnapshotWriter::Write(const StatePart& part) {
  if (!std::exchange(begun_, true)) {
    COPPICE_RETURN_IF_ERROR(storage_.remove_engine(path_));
    if (part.chunk) {
      files_ = part.chunk->files;
      COPPICE_RETURN_IF_ERROR(storage_.disk->CreateDirectories(path_));
    } else {
      COPPICE_ASSIGN_OR_RETURN(engine_, storage_.open_engine(path_));
    }
  }
  if (part.chunk.has_value() == (engine_ != nullptr)) return BadSnapshot("it mixes files and rows");
  if (part.chunk) return WriteChunk(*part.chunk);
  return RetryStalls(*engine_, [&] { return engine_->Apply(part.rows); });
}

Status SnapshotWriter::WriteChunk(const StatePart::Chunk& chunk) {
  if (chunk.offset != received_) return BadSnapshot("a part is out of order");
  received_ += chunk.bytes.size();
  std::string_view rest = chunk.bytes;
  for (; complete_ < files_.size(); ++complete_) {
    const auto& [name, size] = files_[complete_];
    if (file_ == nullptr) {
      COPPICE_ASSIGN_OR_RETURN(file_,
                               storage_.disk->Open(path_ + "/" + name, io::Disk::Mode::kCreateNew));
      written_ = synced_ = 0;
    }
    const std::string_view piece = rest.substr(0, size - written_);
    COPPICE_RETURN_IF_ERROR(file_->WriteAt(written_, piece));
    written_ += piece.size();
    rest.remove_prefix(piece.size());
    if (written_ == size || written_ - synced_ >= kSnapshotSyncBytes) {
      COPPICE_RETURN_IF_ERROR(file_->Sync());
      synced_ = written_;
    }
    if (written_ < size) break;
    file_ = nullptr;
  }
  return rest.empty() ? OkStatus() : BadSnapshot("it is longer than its files");
}

StatusOr<std::unique_ptr<mvcc::KvEngine>> SnapshotWriter::Finish(const StatePart& last) {
  if (engine_ != nullptr) {
    if (!COPPICE_MUTANT(kUnflushedState)) COPPICE_RETURN_IF_ERROR(engine_->Flush());
    return std::move(engine_);
  }
  if (complete_ < files_.size()) return BadSnapshot("it ends within " + files_[complete_].name);
  COPPICE_RETURN_IF_ERROR(storage_.disk->SyncDirectory(path_));
  auto engine = OpenFiles(last);
  if (engine.ok() || engine.status().code() == StatusCode::kResourceExhausted) return engine;
  return BadSnapshot(MessageOf(engine.status()));
}

StatusOr<std::unique_ptr<mvcc::KvEngine>> SnapshotWriter::OpenFiles(const StatePart& last) {
  COPPICE_ASSIGN_OR_RETURN(auto engine, storage_.open_engine(path_));
  COPPICE_RETURN_IF_ERROR(engine->VerifyChecksums());
  // RocksDB may take damage at the end of a manifest for a torn write, and open an older state.
  std::string row;
  mvcc::AppliedMark mark;
  COPPICE_RETURN_IF_ERROR(engine->Get(mvcc::KvEngine::Family::kMeta, mvcc::kMetaApplied, row));
  if (mvcc::DecodeApplied(row, mark) && mark.applied == last.applied && mark.term == last.term) {
    return engine;
  }
  return MakeStatus(StatusCode::kDataLoss, "the files end at another entry than announced");
}

}  // namespace coppice::node
