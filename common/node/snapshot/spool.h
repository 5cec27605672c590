#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "common/io/turns.h"
#include "common/node/snapshot/spool_feed.h"
#include "common/process/host.h"

namespace coppice::node {

// Spool keeps the entries that are committed while a node fetches a snapshot, in files on that
// node's disk, so that the voters may truncate their logs. It takes at most half of the space that
// the snapshot leaves free, and stops reading entries while it has no room. Entries that do not
// fill a file stay unwritten: the voters still have so few. Thread: the core loop's.
class Spool {
 public:
  struct Options {
    SpoolFeed::Options feed;
    std::size_t file_bytes = 1U << 20;  // at least; no more than the feed's window
  };
  struct File {
    std::string path;
    Index last;
    std::size_t bytes = 0;
  };

  // All arguments outlive this.
  Spool(io::Turns& turns, process::Host& host, io::Transport& transport, io::Disk& disk,
        const Options& options);

  // Drops what it has, and spools from `start` on into `directory`.
  void Begin(std::string directory, SpoolFeed::Start start);
  // Unsubscribes, and removes the directory.
  void Clear();
  // Waits for the worker thread, and keeps the files. Nothing may be called afterwards.
  void Stop() { worker_.reset(); }
  // `reserved_bytes` of the free space are for the rest of the snapshot.
  void Step(Time now, std::uint64_t reserved_bytes);
  Time NextDeadline() const;

  // Complete files, oldest first.
  const std::deque<File>& files() const { return files_; }
  // Forgets the files that end at `applied` or before, which the caller has removed.
  void Consumed(Index applied);
  // Why entries are not being spooled; empty if they are.
  std::string problem() const;

 private:
  void Write(std::uint64_t reserved_bytes);
  void Written(File file, std::size_t entries, const Status& status);

  io::Turns& turns_;
  process::Host& host_;
  io::Transport& transport_;
  io::Disk& disk_;
  const Options options_;
  std::string directory_;
  std::shared_ptr<SpoolFeed> feed_;  // null unless it has begun; writes hold a weak_ptr
  std::deque<EntryPtr> unwritten_;
  std::size_t unwritten_bytes_ = 0;
  std::deque<File> files_;
  std::uint64_t file_bytes_ = 0;
  bool writing_ = false;
  Status failure_;  // of the last write
  Time retry_at_ = kNever;
  std::unique_ptr<process::Host::Worker> worker_;
};

// Removes a spool's directory, if it exists. A failure is only logged.
void RemoveSpool(io::Disk& disk, const std::string& directory);

}  // namespace coppice::node
