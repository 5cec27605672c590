#include "common/node/snapshot/snapshot_reader.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/log.h"

namespace coppice::node {

StatusOr<std::string> SnapshotReader::Read(const StateQuestion& question) {
  if (checkpoint_ == nullptr && rows_ == nullptr) COPPICE_RETURN_IF_ERROR(Begin());
  StatePart head{options_.id, mark_.applied, mark_.term, false, {}, true, options_.history_bytes};
  std::string out;
  COPPICE_RETURN_IF_ERROR(sends_files() ? ReadFiles(question, head, out)
                                        : ReadRows(question, head, out));
  reached_end_ = reached_end_ || head.last;
  return out;
}

Status SnapshotReader::Begin() {
  if (options_.files) {
    auto taken = engine_->TakeCheckpoint();
    if (taken.ok()) {
      checkpoint_ = *std::move(taken);
      mark_ = checkpoint_->mark();
      return OkStatus();
    }
    COPPICE_LOG(kInfo, "sending a snapshot as rows instead of files: {}",
                MessageOf(taken.status()));
  }
  std::unique_ptr<mvcc::KvSnapshot> rows = engine_->TakeSnapshot();
  COPPICE_ASSIGN_OR_RETURN(mark_, mvcc::ReadAppliedMark(*rows));
  rows_ = std::move(rows);
  return OkStatus();
}

Status SnapshotReader::ReadFiles(const StateQuestion& question, StatePart& head, std::string& out) {
  const std::vector<mvcc::CheckpointFile>& files = checkpoint_->files();
  const std::uint64_t total = TotalSize(files);
  if (question.files.received > total) {
    return MakeStatus(StatusCode::kInvalidArgument, "the snapshot has no such part");
  }
  const std::uint64_t received = question.files.received;
  const std::uint64_t begin = std::min(total, received + question.skip * options_.part_bytes);
  const std::uint64_t end = std::min(total, begin + options_.part_bytes);
  head.last = end == total;
  head.chunk = {.offset = begin};
  if (begin == 0) head.chunk->files = files;
  BeginStatePart(head, out);
  std::uint64_t start = 0;  // of files[i]
  for (std::size_t i = 0; i < files.size() && start < end; start += files[i++].size) {
    if (i == released_ && start + files[i].size <= received) checkpoint_->Release(released_++);
    const std::uint64_t from = std::max(begin, start);
    const std::uint64_t to = std::min(end, start + files[i].size);
    if (from < to) COPPICE_RETURN_IF_ERROR(checkpoint_->Read(i, from - start, to - from, out));
  }
  return OkStatus();
}

Status SnapshotReader::ReadRows(const StateQuestion& question, StatePart& head, std::string& out) {
  const Start named{question.family, question.from};
  starts_.erase(starts_.begin(), std::find(starts_.begin(), starts_.end(), named));
  if (starts_.empty()) starts_.push_back(named);
  // Parts that are passed over were normally read for earlier questions, so this reads only one.
  const std::size_t wanted = question.skip;
  std::string rows;
  for (std::size_t part = std::min(wanted, starts_.size() - 1); part <= wanted; ++part) {
    COPPICE_RETURN_IF_ERROR(Scan(part, rows));
  }
  head.last = rows.size() < options_.part_bytes;
  BeginStatePart(head, out);
  out += rows;
  return OkStatus();
}

// Reads the part that begins at starts_[part], and notes where the next one begins.
Status SnapshotReader::Scan(std::size_t part, std::string& rows) {
  using enum mvcc::KvEngine::Family;
  const Start start = starts_[part];
  Start next = start;
  const auto add = [&](mvcc::KvEngine::Family family) {
    return [this, &rows, &next, family](std::string_view key, std::string_view value) {
      AddStateRow(family, key, value, rows);
      next.family = family;
      next.from.assign(key).push_back('\0');
      return rows.size() < options_.part_bytes;
    };
  };
  rows.clear();
  const bool meta = start.family == kMeta;
  if (meta) COPPICE_RETURN_IF_ERROR(rows_->Scan(kMeta, start.from, "", add(kMeta)));
  if (rows.size() < options_.part_bytes) {
    COPPICE_RETURN_IF_ERROR(rows_->Scan(kRev, meta ? "" : start.from, "", add(kRev)));
  }
  if (part + 1 == starts_.size()) starts_.push_back(std::move(next));
  return OkStatus();
}

}  // namespace coppice::node
