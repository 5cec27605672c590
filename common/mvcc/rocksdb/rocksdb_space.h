#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "common/mvcc/rocksdb/compaction_space.h"
#include "rocksdb/file_system.h"

namespace coppice::mvcc {

// Whether a file could not be opened because this process, or the machine, has too many open.
bool TooManyFiles(const rocksdb::Status& status);

// SpaceWait lets flushes wait, as they wait for a slow disk, where they would fail
// for lack of space on the disk or of file descriptors: RocksDB (7.8) does not always come back
// from such an error; what it begins in order to recover may wait for a flush that nobody runs. Any
// thread.
class SpaceWait {
 public:
  // Called repeatedly, with the reason, once a wait has lasted a second.
  using OnStuck = std::function<void(const std::string&)>;
  explicit SpaceWait(OnStuck on_stuck = nullptr) : on_stuck_(std::move(on_stuck)) {}

  // `attempt` until it ends in something else than such a lack. Before Begin: once. A wait that End
  // ends, and each one after it, fails as Busy.
  rocksdb::IOStatus Retry(const std::function<rocksdb::IOStatus()>& attempt);
  bool waiting() const;        // somebody is
  std::string reason() const;  // of the latest wait
  void Begin();
  void End();

 private:
  enum class State { kBefore, kWaits, kEnded };

  const OnStuck on_stuck_;
  mutable std::mutex mutex_;  // protects the rest
  std::condition_variable changed_;
  State state_ = State::kBefore;
  int waiting_ = 0;
  std::string reason_;
};

// `target`, of which files that are written anew wait for space, and what flushes and compactions
// open for a descriptor. A file that somebody else wants to read does not wait: that read fails.
// `target` has to keep what PositionedAppend wrote again at the same place. A sync that finds no
// space is an error like any other that leaves it open what is on the disk.
// The outputs of `compactions` do not wait for space: their compaction is abandoned.
std::shared_ptr<rocksdb::FileSystem> WaitForSpace(std::shared_ptr<rocksdb::FileSystem> target,
                                                  std::shared_ptr<SpaceWait> wait,
                                                  std::shared_ptr<CompactionSpace> compactions);

}  // namespace coppice::mvcc
