#pragma once

#include "common/api/lock/steps.h"
#include "common/api/node.h"
#include "common/io/loop.h"

namespace coppice::api {

// Sends the Bid::Withdrawal of an abandoned Lock or Campaign call, and retries it while the cluster
// is unavailable. A key that stayed would block every later waiter for as long as its lease is
// renewed. It is the cluster's own request, as the client may have lost its right to the key.
// `node` lives while the loop runs. Thread: the loop's.
void Withdraw(io::Loop& loop, Node& node, StepRequest request);

}  // namespace coppice::api
