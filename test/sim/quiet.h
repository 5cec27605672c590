#pragma once

namespace coppice::sim {

class World;

// Runs a healed world whose clients have left until it is quiet (P2): queues and budgets are empty,
// and no term has begun for a while. With Plan::awaits_shape, the learners also have the upstreams
// that a fresh start would give them, and have kept them for a while. Reports a violation if that
// takes too long.
void AwaitQuiet(World& world);

}  // namespace coppice::sim
