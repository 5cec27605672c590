#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>

#include "common/mvcc/checkpoint.h"
#include "common/mvcc/kv_engine.h"
#include "common/node/snapshot/state_rows.h"

namespace coppice::node {

// SnapshotReader cuts one snapshot of an engine into the parts that a fetcher requests. The first
// Read takes the snapshot. Thread: one at a time; all calls, and the destructor, may wait for the
// disk.
class SnapshotReader {
 public:
  struct Options {
    std::uint64_t id = 0;
    std::size_t part_bytes = 0;
    std::uint64_t history_bytes = 0;  // of the store
    bool files = false;               // send a checkpoint's files if the engine can take one
  };

  SnapshotReader(std::shared_ptr<mvcc::KvEngine> engine, const Options& options)
      : engine_(std::move(engine)), options_(options) {}

  // Returns the encoded part.
  StatusOr<std::string> Read(const StateQuestion& question);
  bool reached_end() const { return reached_end_; }
  bool sends_files() const { return checkpoint_ != nullptr; }
  bool HoldsNeededSpace() const { return sends_files() && checkpoint_->HoldsNeededSpace(); }

 private:
  // Where a part of rows begins.
  struct Start {
    mvcc::KvEngine::Family family;
    std::string from;
    bool operator==(const Start&) const = default;
  };

  Status Begin();
  Status ReadFiles(const StateQuestion& question, StatePart& head, std::string& out);
  Status ReadRows(const StateQuestion& question, StatePart& head, std::string& out);
  Status Scan(std::size_t part, std::string& rows);

  const std::shared_ptr<mvcc::KvEngine> engine_;
  const Options options_;
  mvcc::AppliedMark mark_;
  bool reached_end_ = false;

  std::unique_ptr<mvcc::Checkpoint> checkpoint_;
  std::size_t released_ = 0;  // files that the fetcher has

  std::unique_ptr<mvcc::KvSnapshot> rows_;  // if there is no checkpoint
  std::deque<Start> starts_;                // of the latest parts, without a gap
};

}  // namespace coppice::node
