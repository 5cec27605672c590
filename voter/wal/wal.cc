#include "voter/wal/wal.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "voter/wal/format.h"
#include "voter/wal/positions.h"
#include "voter/wal/record_scanner.h"
#include "voter/wal/recovery.h"
#include "voter/wal/segment.h"
#include "voter/wal/sync_mark.h"
#include "voter/wal/tail_repair.h"

namespace coppice::wal {
namespace {

constexpr std::uint64_t kReadChunkBytes = 256U << 10;
constexpr std::uint64_t kRollEarlyBytes = 4U << 20;
constexpr std::size_t kBufferKeptBytes = 1U << 20;

}  // namespace

class Wal::Impl {
 public:
  Impl(io::Disk& disk, std::string directory, const WalOptions& options)
      : disk_(disk),
        directory_(std::move(directory)),
        options_(options),
        mark_(disk, directory_, {options.cluster_id, options.node_id}) {}

  Status Open(const std::function<void(const EntryPtr&)>& replay, Recovered& recovered);
  Status Inspect(const std::function<void(const EntryPtr&)>& replay, Recovered& recovered);
  Status Append(std::span<const EntryPtr> entries, const std::optional<HardState>& hard_state);
  Status Sync();
  Status Read(Index from, Index to, std::size_t bytes_max, std::vector<EntryPtr>& out) const;
  std::vector<std::string> DropThrough(Index through, std::uint64_t bytes_kept);
  Status Remove(std::vector<std::string>& files) const;
  Status Restart(Index index);

  const Log& log() const { return log_; }
  std::uint64_t bytes() const {
    std::uint64_t sum = 0;
    for (const Segment& segment : log_.segments) sum += segment.size;
    return sum;
  }

 private:
  using Visit = std::function<bool(EntryPtr)>;  // false ends the walk

  Status Replay(const TornTail& tail, const std::function<void(const EntryPtr&)>& replay,
                Recovered& recovered) const;
  Status CheckContiguous(std::span<const EntryPtr> entries) const;
  Status Repair(const TornTail& tail, std::uint64_t synced);
  Status EraseTorn();
  Status MakeRoom(std::uint64_t size);
  Status AddSegment(Index next_index, const Segment* previous, std::uint64_t append_bytes = 0);
  Status PrepareNextAppend();
  Status SyncLastSegment();
  void Note(std::span<const EntryPtr> entries, std::uint64_t offset);
  Status Walk(Index from, Index to, const Visit& visit) const;
  const Segment& SegmentAt(std::uint64_t sequence) const {
    return log_.segments[sequence - log_.segments.front().sequence];
  }
  Status Fail(const Status& status) {
    failed_ = status;
    return status;
  }

  io::Disk& disk_;
  const std::string directory_;
  const WalOptions options_;
  std::unique_ptr<io::File> lock_;
  Log log_;  // Sync does not change it, because reads go on meanwhile.
  SyncMark mark_;
  bool unsynced_ = false;        // the last segment has changed since the last sync
  bool unpublished_ = false;     // it still has its temporary name; implies unsynced_
  bool roll_early_ = false;      // so that DropThrough can take the last segment
  std::uint64_t torn_to_ = 0;    // if not 0, the last segment may have a torn write up to here
  std::uint64_t appended_ = 0;   // bytes since the last sync
  std::uint64_t zeroed_to_ = 0;  // if not 0, Sync has grown the last segment to this size
  Status failed_;
  std::string buffer_;
};

Status Wal::Impl::Open(const std::function<void(const EntryPtr&)>& replay, Recovered& recovered) {
  COPPICE_RETURN_IF_ERROR(disk_.CreateDirectories(directory_));
  COPPICE_ASSIGN_OR_RETURN(lock_, disk_.Lock(directory_ + "/" + std::string(kLockName)));
  TornTail tail;
  std::vector<std::string> unfinished;
  const Owner owner{options_.cluster_id, options_.node_id};
  COPPICE_RETURN_IF_ERROR(ReadLog(disk_, directory_, owner, log_, tail, unfinished));
  std::uint64_t synced = 0;
  if (!log_.segments.empty() && !COPPICE_MUTANT(kCutDamagedLog)) {
    COPPICE_ASSIGN_OR_RETURN(synced, mark_.Check(log_.segments.back()));
  }

  for (const std::string& path : unfinished) {
    COPPICE_LOG(kInfo, "removing {}, an unfinished or obsolete log segment", path);
    COPPICE_RETURN_IF_ERROR(disk_.Remove(path));
  }
  if (log_.segments.empty()) {
    COPPICE_RETURN_IF_ERROR(mark_.Reset());
    COPPICE_RETURN_IF_ERROR(AddSegment(Index(1), nullptr));
    COPPICE_RETURN_IF_ERROR(SyncLastSegment());
  } else {
    COPPICE_RETURN_IF_ERROR(Repair(tail, synced));
    COPPICE_RETURN_IF_ERROR(disk_.SyncDirectory(directory_));
    COPPICE_RETURN_IF_ERROR(mark_.Record(log_.segments.back()));
  }
  return Replay(tail, replay, recovered);
}

Status Wal::Impl::Repair(const TornTail& tail, std::uint64_t synced) {
  Segment& last = log_.segments.back();
  if (tail.from != tail.to) {
    COPPICE_LOG(kWarn, "truncating a torn write after log entry {}: {} bytes at offset {} of {}",
                log_.last_index.value(), tail.to - tail.from, tail.from, last.path);
    torn_to_ = tail.to;
  }
  // On a full disk, the next append tries again.
  if (!EraseTorn().ok()) COPPICE_RETURN_IF_ERROR(failed_);
  return MakeDurable(last, synced);
}

Status Wal::Impl::EraseTorn() {
  if (torn_to_ == 0) return OkStatus();
  Status status = EraseTornWrite(log_.segments.back(), torn_to_);
  if (status.ok()) torn_to_ = 0;
  if (status.ok() || status.code() == StatusCode::kResourceExhausted) return status;
  return Fail(status);
}

Status Wal::Impl::Inspect(const std::function<void(const EntryPtr&)>& replay,
                          Recovered& recovered) {
  TornTail tail;
  std::vector<std::string> unfinished;
  COPPICE_RETURN_IF_ERROR(ReadLog(disk_, directory_, std::nullopt, log_, tail, unfinished));
  if (log_.segments.empty()) {
    return MakeStatus(StatusCode::kNotFound,
                      fmt::format("{} has no log segments (*.wal)", directory_));
  }
  return Replay(tail, replay, recovered);
}

Status Wal::Impl::Replay(const TornTail& tail, const std::function<void(const EntryPtr&)>& replay,
                         Recovered& recovered) const {
  recovered.hard_state = log_.hard_state.value_or(HardState());
  recovered.first_index = log_.first_index;
  recovered.last_index = log_.last_index;
  recovered.torn_bytes_cut = tail.to - tail.from;
  return Walk(log_.first_index, log_.last_index, [&](const EntryPtr& entry) {
    replay(entry);
    return true;
  });
}

Status Wal::Impl::CheckContiguous(std::span<const EntryPtr> entries) const {
  if (entries.empty()) return OkStatus();
  Index expected = entries.front()->index();
  if (expected < log_.first_index || expected > log_.last_index + 1) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("append at index {} to a log of [{}, {}]", expected.value(),
                                  log_.first_index.value(), log_.last_index.value()));
  }
  for (const EntryPtr& entry : entries) {
    if (entry->index() != expected || !IsEntryKind(entry->kind())) {
      return MakeStatus(
          StatusCode::kInvalidArgument,
          fmt::format("append of index {} and kind {} where entry {} is due",
                      entry->index().value(), static_cast<int>(entry->kind()), expected.value()));
    }
    ++expected;
  }
  return OkStatus();
}

Status Wal::Impl::Append(std::span<const EntryPtr> entries,
                         const std::optional<HardState>& hard_state) {
  if (!failed_.ok()) return failed_;
  COPPICE_RETURN_IF_ERROR(CheckContiguous(entries));
  buffer_.clear();
  if (hard_state) AppendHardState(*hard_state, buffer_);
  const std::size_t entries_at = buffer_.size();
  for (const EntryPtr& entry : entries) buffer_.append(entry->record());
  if (buffer_.empty()) return OkStatus();
  COPPICE_RETURN_IF_ERROR(EraseTorn());
  COPPICE_RETURN_IF_ERROR(MakeRoom(buffer_.size()));

  Segment& segment = log_.segments.back();
  Status status = segment.file->WriteAt(segment.end, buffer_);
  // On a copy-on-write file system, the zeros have reserved nothing.
  if (status.code() == StatusCode::kResourceExhausted) {
    torn_to_ = segment.end + buffer_.size();
    return status;
  }
  if (!status.ok()) return Fail(status);
  unsynced_ = true;
  if (hard_state) log_.hard_state = hard_state;
  Note(entries, segment.end + entries_at);
  segment.last_crc = entries.empty() ? HeaderCrcOf(buffer_) : HeaderCrcOf(entries.back()->record());
  segment.end += buffer_.size();
  appended_ += buffer_.size();
  if (buffer_.capacity() > kBufferKeptBytes) std::string().swap(buffer_);
  return OkStatus();
}

void Wal::Impl::Note(std::span<const EntryPtr> entries, std::uint64_t offset) {
  for (const EntryPtr& entry : entries) {
    log_.positions.Note({entry->index(), log_.segments.back().sequence, offset});
    log_.last_index = entry->index();
    offset += entry->record().size();
  }
}

// The log's state changes only where that succeeded, so that a full disk can be tried again.
Status Wal::Impl::MakeRoom(std::uint64_t size) {
  Segment& last = log_.segments.back();
  last.size = std::max(last.size, std::exchange(zeroed_to_, 0));
  if (std::exchange(roll_early_, false) && !unsynced_) {
    Status rolled = AddSegment(log_.last_index + 1, &last, size);
    if (rolled.ok()) return rolled;
    if (rolled.code() != StatusCode::kResourceExhausted) return Fail(rolled);
  }
  const bool full = last.end > last.preamble && last.end + size > options_.segment_bytes;
  // Only the last segment may be torn, so a full one keeps growing until it has been synced.
  Status status = full && !unsynced_ ? AddSegment(log_.last_index + 1, &last, size)
                                     : WriteZerosAhead(last, last.end + size, options_);
  if (status.ok() || status.code() == StatusCode::kResourceExhausted) return status;
  return Fail(status);
}

// `previous`: the segment that it follows; null: the log begins with it.
Status Wal::Impl::AddSegment(Index next_index, const Segment* previous,
                             std::uint64_t append_bytes) {
  SegmentHeader header;
  header.cluster_id = options_.cluster_id;
  header.node_id = options_.node_id;
  header.sequence = log_.segments.empty() ? 1 : log_.segments.back().sequence + 1;
  header.next_index = next_index;
  if (previous != nullptr) {
    header.previous_end = previous->end;
    header.previous_crc = previous->last_crc;
  }
  COPPICE_ASSIGN_OR_RETURN(Segment segment, CreateSegment(disk_, directory_, header,
                                                          log_.hard_state, options_, append_bytes));
  if (!log_.segments.empty()) log_.segments.back().file.reset();
  log_.segments.push_back(std::move(segment));
  unsynced_ = unpublished_ = true;
  torn_to_ = zeroed_to_ = 0;
  return OkStatus();
}

std::vector<std::string> Wal::Impl::DropThrough(Index through, std::uint64_t bytes_kept) {
  std::vector<std::string> files;
  if (unpublished_) return files;  // A crash could leave no segment at all.
  roll_early_ = bytes_kept == 0 && log_.segments.back().end > kRollEarlyBytes;
  std::uint64_t left = bytes();
  while (log_.segments.size() > 1 && left - log_.segments.front().size >= bytes_kept) {
    const std::uint64_t next = log_.segments[1].sequence;
    const Index first = log_.positions.FirstIn(next);
    const Index first_left = first == Index(0) ? log_.last_index + 1 : first;
    if (first_left > through + 1) break;
    left -= log_.segments.front().size;
    files.push_back(log_.segments.front().path);
    log_.segments.erase(log_.segments.begin());
    log_.positions.ForgetBefore(next);
    log_.first_index = first_left;
  }
  return files;
}

// One after the other: a log of which files in the middle are missing is a damaged one.
Status Wal::Impl::Remove(std::vector<std::string>& files) const {
  while (!files.empty()) {
    const Status removed = disk_.Remove(files.front());
    if (!removed.ok() && removed.code() != StatusCode::kNotFound) return removed;
    COPPICE_RETURN_IF_ERROR(disk_.SyncDirectory(directory_));
    files.erase(files.begin());
  }
  return OkStatus();
}

Status Wal::Impl::Restart(Index index) {
  if (!failed_.ok()) return failed_;
  if (unpublished_) COPPICE_RETURN_IF_ERROR(Sync());
  if (COPPICE_MUTANT(kForgetVoteAtSnapshot)) log_.hard_state.reset();
  if (const Status status = AddSegment(index + 1, nullptr); !status.ok()) return Fail(status);
  COPPICE_RETURN_IF_ERROR(Sync());
  std::vector<std::string> files;
  for (const Segment& segment : log_.segments) files.push_back(segment.path);
  files.pop_back();
  log_.segments.erase(log_.segments.begin(), log_.segments.end() - 1);
  log_.positions = Positions();
  log_.first_index = index + 1;
  log_.last_index = index;
  // The removals need no sync: recovery ignores whichever of these files a crash brings back.
  for (const std::string& file : files) {
    const Status removed = disk_.Remove(file);
    if (!removed.ok() && removed.code() != StatusCode::kNotFound) return Fail(removed);
  }
  return OkStatus();
}

Status Wal::Impl::SyncLastSegment() {
  const Segment& last = log_.segments.back();
  COPPICE_RETURN_IF_ERROR(last.file->Sync());
  if (unpublished_) COPPICE_RETURN_IF_ERROR(PublishSegment(disk_, directory_, last));
  unsynced_ = unpublished_ = false;
  return mark_.Record(last);
}

// Zeros cost more to write than the records that replace them, so the syncing thread writes the
// next step of them if a larger append than the last would need it.
Status Wal::Impl::PrepareNextAppend() {
  const Segment& last = log_.segments.back();
  const std::uint64_t needed = last.end + 2 * std::exchange(appended_, 0);
  const std::uint64_t step_end = ZerosStepEnd(last, options_);
  if (needed <= last.size || step_end <= last.size) return OkStatus();
  Status status = WriteZeros(*last.file, last.size, step_end);
  if (status.ok()) zeroed_to_ = step_end;
  // Append deals with a full disk.
  return status.code() == StatusCode::kResourceExhausted ? OkStatus() : status;
}

Status Wal::Impl::Sync() {
  if (!failed_.ok()) return failed_;
  Status status = PrepareNextAppend();
  if (status.ok()) status = SyncLastSegment();
  if (status.ok()) return status;
  // Whatever the cause, what was written is in doubt from now on.
  return Fail(MakeStatus(StatusCode::kInternal, MessageOf(status)));
}

Status Wal::Impl::Read(Index from, Index to, std::size_t bytes_max,
                       std::vector<EntryPtr>& out) const {
  out.clear();
  if (from < log_.first_index) {
    return MakeStatus(StatusCode::kNotFound, fmt::format("entry {} is gone; the log begins at {}",
                                                         from.value(), log_.first_index.value()));
  }
  std::size_t bytes = 0;
  return Walk(from, std::min(to, log_.last_index), [&](EntryPtr entry) {
    bytes += entry->record().size();
    if (!out.empty() && bytes > bytes_max) return false;
    out.push_back(std::move(entry));
    return bytes < bytes_max;
  });
}

Status Wal::Impl::Walk(Index from, Index to, const Visit& visit) const {
  std::unique_ptr<io::File> opened;  // an older segment's
  std::optional<RecordScanner> scanner;
  std::uint64_t open = 0;  // the segment that `scanner` reads
  Index next = from;
  while (next <= to) {
    Index until;
    const Position at = log_.positions.Find(next, until);
    const Segment& segment = SegmentAt(at.segment);
    if (open == at.segment) {
      scanner->Seek(at.offset);
    } else {
      scanner.reset();
      if (segment.file == nullptr) {
        COPPICE_ASSIGN_OR_RETURN(opened, disk_.Open(segment.path, io::Disk::Mode::kMustExist));
      }
      const io::File& file = segment.file != nullptr ? *segment.file : *opened;
      scanner.emplace(file, at.offset, segment.end, kReadChunkBytes);
      open = at.segment;
    }
    while (next <= to && next < until) {
      ScannedRecord record;
      COPPICE_ASSIGN_OR_RETURN(const ScanResult result, scanner->Next(record));
      if (result != ScanResult::kRecord) {
        return DamagedAt(segment.path, scanner->offset(), "what was written is no longer there");
      }
      if (!IsEntryKind(record.header.kind) || record.header.index < next) continue;
      if (record.header.index != next) {
        return DamagedAt(segment.path, record.offset, "another entry is in this place");
      }
      if (!visit(std::make_shared<const Entry>(record.header, std::string(record.bytes)))) {
        return OkStatus();
      }
      ++next;
    }
  }
  return OkStatus();
}

Wal::Wal(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Wal::~Wal() = default;

StatusOr<std::unique_ptr<Wal>> Wal::Open(io::Disk& disk, std::string directory,
                                         const WalOptions& options,
                                         const std::function<void(const EntryPtr&)>& replay,
                                         Recovered& recovered) {
  auto impl = std::make_unique<Impl>(disk, std::move(directory), options);
  COPPICE_RETURN_IF_ERROR(impl->Open(replay, recovered));
  return std::unique_ptr<Wal>(new Wal(std::move(impl)));
}

Status Wal::Inspect(io::Disk& disk, const std::string& directory,
                    const std::function<void(const EntryPtr&)>& replay, Recovered& recovered) {
  return Impl(disk, directory, WalOptions()).Inspect(replay, recovered);
}

Status Wal::Append(std::span<const EntryPtr> entries, const std::optional<HardState>& hard_state) {
  return impl_->Append(entries, hard_state);
}
Status Wal::Sync() {
  return impl_->Sync();
}
Status Wal::Read(Index from, Index to, std::size_t bytes_max, std::vector<EntryPtr>& out) const {
  return impl_->Read(from, to, bytes_max, out);
}
std::vector<std::string> Wal::DropThrough(Index through, std::uint64_t bytes_kept) {
  return impl_->DropThrough(through, bytes_kept);
}
Status Wal::Remove(std::vector<std::string>& files) const {
  return impl_->Remove(files);
}
Status Wal::Restart(Index index) {
  return impl_->Restart(index);
}
Index Wal::first_index() const {
  return impl_->log().first_index;
}
Index Wal::last_index() const {
  return impl_->log().last_index;
}
std::uint64_t Wal::bytes() const {
  return impl_->bytes();
}

}  // namespace coppice::wal
