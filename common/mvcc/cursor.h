#pragma once

#include <memory>

#include "common/mvcc/store_state.h"

namespace coppice::mvcc {

// Store::NewCursor and Store::Estimate. Thread: any that has the view.
std::unique_ptr<RangeCursor> NewCursor(const StoreState& store, ViewPtr view, const RangeOp& op,
                                       Effort* effort);
RangeCost Estimate(const StoreState& store, const ReadView& view, const RangeOp& op);

}  // namespace coppice::mvcc
