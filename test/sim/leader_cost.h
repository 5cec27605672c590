#pragma once

// What the leader sends to other processes and is sent by them, with heartbeats of 100 ms.
// Messages are frames of the internal transport. tree_test.cc compares this with a simulated
// cluster.
namespace coppice::sim {

// In a second without clients, for each follower. Read rounds keep what is below it fresh. They
// leave 25 ms apart at least, so that there are no more than 40, however many learners ask.
constexpr double kIdleRoundsMax = 40;
constexpr double kIdleToFollower = 10 + 10 + 1 + kIdleRoundsMax;   // heartbeats, tail states, clock
constexpr double kIdleFromFollower = 10 + 2 + 1 + kIdleRoundsMax;  // answers, renewals, clock
// In a second, for each event loop of a proxy that asks the leader for nothing.
constexpr double kIdleToProxy = 2;      // states of the node
constexpr double kIdleFromProxy = 0.4;  // renewals
// In a second, for each learner, however deep: its renewal, in the followers' bundles.
constexpr double kIdleBytesFromLearner = 15;
constexpr double kIdleMessageBytes = 64;  // at most, on average, without those renewals
// For each write and follower, if writes come one by one; those of a turn share messages.
constexpr double kWriteToFollower = 2;  // the entry, then that it is committed
constexpr double kWriteFromFollower = 1;

}  // namespace coppice::sim
