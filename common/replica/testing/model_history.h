#pragma once

#include <cstddef>
#include <memory>
#include <utility>

#include "common/mvcc/testing/watch_model.h"
#include "common/replica/watch/history_planner.h"

namespace coppice::replica {

// Answers some of the lookups of `need` from the model, over at most `max` revisions each. The cost
// figures vary with `max`, so that a random test meets each decision of the planner.
inline History LookUpInModel(const mvcc::WatchModel& model, const NeedHistory& need,
                             std::size_t max) {
  History history;
  for (const mvcc::RangeHistoryOp& op : need.lookups) {
    if (history.lookups.size() == max) break;
    mvcc::RangeHistory& found = history.lookups.emplace_back();
    found.next = op.from;
    found.scan_instead = (static_cast<std::size_t>(op.from) + max) % 11 == 0;
    if (found.scan_instead) continue;
    for (const mvcc::EventBatchPtr& batch : model.From(op.from, max)) {
      if (batch->revision > need.to) break;
      auto part = std::make_shared<mvcc::EventBatch>(*batch);
      std::erase_if(part->events, [&op](const mvcc::Event& event) {
        return !op.range.Contains(event.record->key());
      });
      found.next = batch->revision + 1;
      found.rows += part->events.size();
      if (!part->events.empty()) found.batches.push_back(std::move(part));
    }
    if (found.next == op.from) found.next = need.to + 1;
    found.scan_rows = max % 3 == 0 ? 0 : 1'000'000;
  }
  return history;
}

}  // namespace coppice::replica
