#pragma once

#include "common/base/time.h"
#include "test/check/check.h"
#include "test/check/history.h"

namespace coppice::loadgen {

// Each connection by itself (ADR 0055): a bounded or serializable read is not older than a read or
// write that the connection had returned before it was sent.
//
// A server gives up on a read's revision after `wait`. The wait begins after the last read at that
// revision was sent, so a read that ends later than that by `wait` is excused. With kNever, none
// is. Records without a connection are left out. O(n log n).
void CheckConnections(const History& history, Micros wait, CheckReport& report);

}  // namespace coppice::loadgen
