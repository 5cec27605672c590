#pragma once

#include <cstdint>
#include <functional>
#include <span>

#include "common/mvcc/kv_engine.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {

// LargeBatch is a batch for KvEngine::ApplyLarge. Its rows are encoded one at a time from the
// records of its events, so it needs no memory per row. It refers to its arguments. Thread: one.
class LargeBatch {
 public:
  // `events` are not empty. The engine may take `memory_bytes` beyond its usual buffers.
  LargeBatch(std::span<const EventBatchPtr> events, std::span<const KvEngine::Write> meta,
             std::uint64_t memory_bytes);

  // Visits the rows of kRev in ascending order, until `visit` returns false. All are new.
  void ForEachRow(const std::function<bool(const KvEngine::Write&)>& visit) const;
  std::span<const KvEngine::Write> meta() const { return meta_; }  // a key's last write counts

  std::uint64_t rows() const { return rows_; }
  std::uint64_t record_bytes() const { return record_bytes_; }  // encoded
  std::uint64_t memory_bytes() const { return memory_bytes_; }

 private:
  const std::span<const EventBatchPtr> events_;
  const std::span<const KvEngine::Write> meta_;
  const std::uint64_t memory_bytes_;
  std::uint64_t rows_ = 0;
  std::uint64_t record_bytes_ = 0;
};

}  // namespace coppice::mvcc
