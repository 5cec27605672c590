#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc/checkpoint.h"
#include "common/mvcc/kv_engine.h"

namespace coppice::node {

// What a node that is too far behind its log asks of another one's state, and a part of that state
// (docs/internals/formats.md, "Snapshot transfer"). A snapshot is either the files of a checkpoint,
// one after the other, or the engine's rows in their order: first the family kMeta, then kRev.
struct StateQuestion {
  std::uint64_t snapshot = 0;  // that an earlier part was of; 0: take one now
  mvcc::KvEngine::Family family = mvcc::KvEngine::Family::kMeta;
  std::string from;  // the first row that is wanted, or what comes after it
  // How many parts after `from` to pass over, because they are requested already. It is more than 0
  // only after a part with data.
  std::size_t skip = 0;
  // The sender refuses a new snapshot whose index is larger; 0: no limit.
  std::uint64_t index_bytes_max = 0;
  std::uint64_t disk_bytes_max = 0;  // likewise for its size on disk
  struct Files {
    std::string format{};         // that the fetcher's engine opens; empty: it wants rows
    std::uint64_t bytes_max = 0;  // it wants rows if the files are larger
    std::uint64_t received = 0;   // bytes of the files; takes the place of `from`
  };
  Files files{};
  static constexpr std::size_t kSkipMax = 32;
};

struct StatePart {
  std::uint64_t snapshot = 0;  // 0: the one that was asked for is gone
  Index applied;               // the state is that after this entry,
  Term term;                   // which has this term
  bool last = false;
  std::vector<mvcc::KvEngine::Write> rows;
  bool skips = false;               // only sent (common/compat); false in a part without data
  std::uint64_t history_bytes = 0;  // of the store, for estimates; 0: unknown
  struct Chunk {
    std::uint64_t offset = 0;                   // in all files together
    std::vector<mvcc::CheckpointFile> files{};  // only at offset 0
    std::string bytes{};
  };
  std::optional<Chunk> chunk{};  // in place of rows
};

std::uint64_t TotalSize(const std::vector<mvcc::CheckpointFile>& files);

std::string EncodeStateQuestion(const StateQuestion& question);
bool DecodeStateQuestion(std::string_view bytes, StateQuestion& question);

void BeginStatePart(const StatePart& part, std::string& out);  // without rows, or a chunk's bytes
void AddStateRow(mvcc::KvEngine::Family family, std::string_view key, std::string_view value,
                 std::string& out);
// Accepts no file name that could lead out of a directory.
bool DecodeStatePart(std::string_view bytes, StatePart& part);

}  // namespace coppice::node
