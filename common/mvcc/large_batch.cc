#include "common/mvcc/large_batch.h"

#include <utility>
#include <vector>

#include "common/mvcc/rows.h"

namespace coppice::mvcc {

LargeBatch::LargeBatch(std::span<const EventBatchPtr> events, std::span<const KvEngine::Write> meta,
                       std::uint64_t memory_bytes)
    : events_(events), meta_(meta), memory_bytes_(memory_bytes) {
  for (const EventBatchPtr& revision : events_) {
    rows_ += revision->events.size();
    for (const Event& event : revision->events) record_bytes_ += event.record->encoded_size();
  }
}

void LargeBatch::ForEachRow(const std::function<bool(const KvEngine::Write&)>& visit) const {
  KvEngine::Write row{};
  for (const EventBatchPtr& revision : events_) {
    for (const Event& event : revision->events) {
      row = RowWrite(*event.record, std::move(row.value));
      if (!visit(row)) return;
    }
  }
}

Status KvEngine::ApplyLarge(const LargeBatch& batch, bool& /*flushed*/) {
  std::vector<Write> writes;
  writes.reserve(batch.rows() + batch.meta().size());
  batch.ForEachRow([&writes](const Write& row) {
    writes.push_back(row);
    return true;
  });
  writes.insert(writes.end(), batch.meta().begin(), batch.meta().end());
  return Apply(writes);
}

}  // namespace coppice::mvcc
