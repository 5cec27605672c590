#include "common/node/snapshot/spool.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"

namespace coppice::node {
namespace {

constexpr std::uint64_t kSpoolMarginBytes = 128U << 20;  // for flushes and the store's reserve

// The file is not synced, since only this process needs it.
Status WriteSpoolFile(io::Disk& disk, const std::string& path, const std::vector<EntryPtr>& entries,
                      std::uint64_t needed_bytes) {
  const std::string directory = path.substr(0, path.rfind('/'));
  COPPICE_RETURN_IF_ERROR(disk.CreateDirectories(directory));
  COPPICE_ASSIGN_OR_RETURN(const std::uint64_t free, disk.FreeBytes(directory));
  if (free < needed_bytes) {
    return MakeStatus(StatusCode::kResourceExhausted,
                      "too little disk space; add some, or raise --snapshot-rate-bytes");
  }
  std::string bytes;
  for (const EntryPtr& entry : entries) bytes += entry->record();
  COPPICE_ASSIGN_OR_RETURN(const auto file, disk.Open(path, io::Disk::Mode::kCreate));
  COPPICE_RETURN_IF_ERROR(file->WriteAt(0, bytes));
  return file->Truncate(bytes.size());
}

}  // namespace

void RemoveSpool(io::Disk& disk, const std::string& directory) {
  const auto names = disk.List(directory);
  if (!names.ok()) return;
  Status status;
  for (const std::string& name : *names) {
    status.Update(disk.Remove(fmt::format("{}/{}", directory, name)));
  }
  status.Update(disk.Remove(directory));
  if (!status.ok()) COPPICE_LOG(kWarn, "cannot remove a spool: {}", MessageOf(status));
}

Spool::Spool(io::Turns& turns, process::Host& host, io::Transport& transport, io::Disk& disk,
             const Options& options)
    : turns_(turns),
      host_(host),
      transport_(transport),
      disk_(disk),
      options_(options),
      worker_(host.MakeWorker(turns.loop(), "spool", process::Host::Urgency::kOneWaits)) {}

void Spool::Begin(std::string directory, SpoolFeed::Start start) {
  Clear();
  directory_ = std::move(directory);
  feed_ = std::make_shared<SpoolFeed>(turns_, transport_, options_.feed, std::move(start),
                                      Rng(host_.RandomId()));
}

void Spool::Clear() {
  if (std::exchange(feed_, nullptr) == nullptr) return;
  unwritten_.clear();
  files_.clear();
  unwritten_bytes_ = file_bytes_ = 0;
  writing_ = false;
  failure_ = OkStatus();
  retry_at_ = kNever;
  worker_->Run([&disk = disk_, directory = directory_] { RemoveSpool(disk, directory); }, [] {});
}

void Spool::Step(Time now, std::uint64_t reserved_bytes) {
  if (feed_ == nullptr) return;
  for (EntryPtr& entry : feed_->Step(now)) {
    unwritten_bytes_ += entry->record().size();
    unwritten_.push_back(std::move(entry));
  }
  if (now >= retry_at_) retry_at_ = kNever;
  if (!writing_ && retry_at_ == kNever && unwritten_bytes_ >= options_.file_bytes) {
    Write(reserved_bytes);
  }
}

Time Spool::NextDeadline() const {
  return feed_ == nullptr ? kNever : std::min(feed_->NextDeadline(), retry_at_);
}

void Spool::Write(std::uint64_t reserved_bytes) {
  File file;
  std::vector<EntryPtr> entries;
  while (entries.size() < unwritten_.size() && file.bytes < 4 * options_.file_bytes) {
    entries.push_back(unwritten_[entries.size()]);
    file.bytes += entries.back()->record().size();
  }
  file.path = fmt::format("{}/{:016x}", directory_, entries.front()->index().value());
  file.last = entries.back()->index();
  const std::size_t count = entries.size();
  const std::uint64_t needed = reserved_bytes + kSpoolMarginBytes + file_bytes_ + 2 * file.bytes;
  const auto status = std::make_shared<Status>();
  writing_ = true;
  worker_->Run([&disk = disk_, path = file.path, entries = std::move(entries), needed,
                status] { *status = WriteSpoolFile(disk, path, entries, needed); },
               [this, feed = std::weak_ptr(feed_), file, count, status] {
                 if (!feed.expired()) Written(file, count, *status);
               });
}

void Spool::Written(File file, std::size_t entries, const Status& status) {
  writing_ = false;
  failure_ = status;
  turns_.Now();
  if (!status.ok()) {
    retry_at_ = turns_.loop().now() + kSecond;
    return;
  }
  unwritten_.erase(unwritten_.begin(), unwritten_.begin() + static_cast<std::ptrdiff_t>(entries));
  unwritten_bytes_ -= file.bytes;
  file_bytes_ += file.bytes;
  feed_->Release(file.bytes);
  files_.push_back(std::move(file));
}

void Spool::Consumed(Index applied) {
  for (; !files_.empty() && files_.front().last <= applied; files_.pop_front()) {
    file_bytes_ -= files_.front().bytes;
  }
}

std::string Spool::problem() const {
  if (!failure_.ok()) return fmt::format("cannot spool new writes: {}", MessageOf(failure_));
  if (feed_ == nullptr || !feed_->lost()) return {};
  return "the voters truncated their logs before this node could spool them, so it will need "
         "another snapshot: its network or disk is too slow for the cluster's writes";
}

}  // namespace coppice::node
