#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/kv_engine.h"
#include "common/node/snapshot/state_rows.h"
#include "common/process/host.h"

namespace coppice::node {

// SnapshotWriter stores the parts of one snapshot, files or rows, in the directory `path`. The
// first Write empties it. After an error, only the destructor may be called. Thread: one at a time;
// all calls wait for the disk.
class SnapshotWriter {
 public:
  // `storage` outlives this.
  SnapshotWriter(const process::Storage& storage, std::string path)
      : storage_(storage), path_(std::move(path)) {}

  // Errors: DataLoss if the part does not continue the earlier ones; the disk's.
  Status Write(const StatePart& part);
  // After the Write of `last`: returns the engine, durable and with its checksums verified.
  // Errors: DataLoss if the files are damaged or do not open; the disk's.
  StatusOr<std::unique_ptr<mvcc::KvEngine>> Finish(const StatePart& last);

 private:
  Status WriteChunk(const StatePart::Chunk& chunk);
  StatusOr<std::unique_ptr<mvcc::KvEngine>> OpenFiles(const StatePart& last);

  const process::Storage& storage_;
  const std::string path_;
  bool begun_ = false;
  std::unique_ptr<mvcc::KvEngine> engine_;  // takes rows

  std::vector<mvcc::CheckpointFile> files_;
  std::size_t complete_ = 0;        // how many of them
  std::uint64_t received_ = 0;      // bytes of all
  std::unique_ptr<io::File> file_;  // the next one, once it is created
  std::uint64_t written_ = 0;       // bytes of that
  std::uint64_t synced_ = 0;
};

// Calls `write` again while it reports a stall of `engine`, with a flush in between.
template <typename F>
Status RetryStalls(mvcc::KvEngine& engine, const F& write) {
  constexpr int kStallsMax = 1000;
  Status status = write();
  for (int i = 0; status.code() == StatusCode::kUnavailable && i < kStallsMax; ++i) {
    COPPICE_RETURN_IF_ERROR(engine.Flush());
    status = write();
  }
  return status;
}

}  // namespace coppice::node
