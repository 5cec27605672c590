#pragma once

#include <cstddef>
#include <vector>

#include "common/mvcc/store_state.h"

namespace coppice::mvcc {

// The reads of watch history that Store documents under the same names. Thread: any.
Error LookUpHistory(const StoreState& store, const RangeHistoryOp& op, Revision to,
                    std::size_t rows_max, RangeHistory& out, const HistoryLimit& limit);
Error ScanHistory(const StoreState& store, Revision from, Revision to, std::size_t rows_max,
                  bool with_prev, std::vector<EventBatchPtr>& out, Revision& next,
                  const HistoryLimit& limit);
Revision LastChange(const StoreState& store, const KeyRange& range, Revision from,
                    Revision through);
Error LoadPredecessors(const StoreState& store, std::vector<EventBatchPtr>& batches,
                       const HistoryLimit& limit);

}  // namespace coppice::mvcc
