#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/links/link.h"
#include "common/replica/read/read_gate.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/registry/registration.h"
#include "common/replica/replica_wire.h"
#include "voter/membership/cluster.h"

namespace coppice::voter {

// LeaderLink is a follower's connection to the leader's log tail, over which its ReadIndex rounds,
// heartbeats and read leases go. Thread: the core loop's.
class LeaderLink final : public links::Link::Observer {
 public:
  // `turns` are those of whoever takes what arrives.
  LeaderLink(io::Turns& turns, io::Transport& transport, Rng rng)
      : turns_(turns), transport_(transport), rng_(rng) {}

  // Connects to that voter; null: to nobody.
  void SetLeader(const PeerAddress* leader);
  bool up() const { return link_ != nullptr && link_->connection() != nullptr; }
  // `term` and `applied` are this voter's, now.
  void SendRound(const replica::ReadGate::SendRound& round, Term term, Index applied);
  void SendRenewals(const replica::RenewBundle& bundle);
  void SendReadLease(const replica::ToGrantor& message);
  // What became of read rounds since the last call, and whether the connection came or went.
  std::vector<replica::ReadGate::Input> TakeArrived() { return std::exchange(arrived_, {}); }
  std::vector<replica::ToHolder> TakeReadLeases() { return std::exchange(read_leases_, {}); }
  std::optional<replica::ReadRoundReply> TakeAnswer() { return std::exchange(answer_, {}); }
  bool HasArrived() const { return !arrived_.empty() || !read_leases_.empty(); }
  bool commit_stalled() const { return commit_stalled_; }  // by the last reply
  void Stop() { link_.reset(); }

 private:
  void OnUp(links::Link& link, io::Connection& connection) override;
  void OnFrame(links::Link& link, const io::Frame& frame) override;
  void OnDown(links::Link& link, const Status& reason) override;
  void Arrived(const replica::ReadGate::Input& input);
  void Send(io::FrameType type, std::string_view payload);

  io::Turns& turns_;
  io::Transport& transport_;
  Rng rng_;
  std::unique_ptr<links::Link> link_;
  std::vector<replica::ReadGate::Input> arrived_;
  std::vector<replica::ToHolder> read_leases_;
  std::optional<replica::ReadRoundReply> answer_;  // the newest
  bool commit_stalled_ = false;
  Time report_at_ = 0;  // when a round next carries the applied index
};

}  // namespace coppice::voter
