#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/base/rng.h"
#include "common/base/version.h"
#include "common/io/transport/transport.h"
#include "common/io/turns.h"
#include "voter/membership/cluster.h"
#include "voter/membership/directories.h"
#include "voter/membership/outdated.h"
#include "voter/peer_metrics.h"
#include "voter/raft/core.h"
#include "voter/raft_driver.h"
#include "voter/reopen_turn.h"
#include "voter/stamps/voter_clocks.h"

namespace coppice::voter {

// Peers holds the Raft connections of a voter: one that it dials to each other voter, for what it
// sends; what it receives comes on the ones the others dial. All messages of a turn leave in one
// write per peer. Messages to a peer that is not connected, or that takes less than it is sent, are
// dropped: Raft sends again.
//
// A voter that dials this one with another data directory than before has lost its disk, and is not
// listened to (Directories). One that this voter has not heard of yet is: it may lead already. It
// is answered over the connection that it has dialed. Thread: the core loop's.
class Peers final : public RaftSender {
 public:
  // `turns` are those of whoever takes what arrives.
  Peers(io::Turns& turns, io::Transport& transport, std::vector<PeerAddress> peers,
        Directories& directories, const Clock& clock, Rng rng);
  ~Peers() override;

  void Start();
  void Stop();
  // Who the other members are from now on.
  void SetMembers(const std::vector<PeerAddress>& peers);
  // Who was removed from the cluster for good: they are told so, and not heard any more.
  void SetRemoved(const std::vector<NodeId>& removed);
  // Another voter has said that this one was removed from the cluster.
  bool removed() const { return removed_; }
  // Another voter, which this one does not know, has met it with another data directory.
  bool forgetful() const { return forgetful_; }
  void Send(NodeId to, raft::Message message) override;
  void Send(NodeId to, const Receipt& receipt);
  // The last receipt that has arrived since the previous call.
  std::optional<Receipt> TakeReceipt() { return std::exchange(receipt_, std::nullopt); }
  // Sends a claim of the ReopenTurn to all other members.
  void ClaimReopen();
  // Their claims and clock frames since the last call.
  std::vector<ReopenTurn::Heard> TakeHeard() { return std::exchange(heard_, {}); }
  // What has arrived since the last call: raft::Received, raft::Receiving, and raft::PeerGone where
  // the process behind a peer is gone (an immediate reconnect was refused, or met another boot).
  std::vector<raft::Input> TakeArrived() { return std::exchange(arrived_, {}); }
  bool HasArrived() const { return !arrived_.empty(); }
  // For the transport's accept: who hears of connections that other voters dial; null if there are
  // too many.
  io::ConnectionHandler* AcceptFrom(NodeId peer);
  bool Connected(NodeId peer) const;
  // Grows when somebody is connected, or not any more.
  std::uint64_t changes() const { return changes_; }
  // Has `registry` show etcd's counts of Raft's traffic, for as long as this lives.
  void AddMetrics(metrics::Registry& registry);
  // Samples the connections for those metrics, reports each that was made or lost since the
  // last sample, and sends this voter's wall clock. To be called about once a second.
  void Sample(Time now, const std::function<void(NodeId, bool connected)>& on_change);
  // The median of this voter's wall clock and those that the other voters have sent.
  std::optional<VoterClocks::Median> ReadClocks(NodeId self,
                                                const raft::Configuration& configuration) const {
    return clocks_.Read(clock_.Now(), clock_.UnixMicros(), self, configuration);
  }

 private:
  class Outgoing;
  class Incoming;
  class Farewell;

  void SendOver(io::Connection* connection, NodeId to, raft::Message message);
  void Arrived(raft::Input input);
  void SendClock(io::Connection* connection, NodeId to);
  void Take(NodeId from, const io::Frame& frame, io::Connection& connection);

  io::Turns& turns_;
  io::Transport& transport_;
  Directories& directories_;
  const Clock& clock_;
  VoterClocks clocks_;
  Rng rng_;
  std::vector<raft::Input> arrived_;
  std::optional<Receipt> receipt_;
  std::vector<ReopenTurn::Heard> heard_;
  std::uint64_t changes_ = 0;
  std::map<NodeId, std::unique_ptr<Outgoing>> outgoing_;
  std::map<NodeId, std::unique_ptr<Incoming>> incoming_;
  std::vector<NodeId> removed_members_;
  const std::unique_ptr<Farewell> farewell_;
  std::optional<PeerMetrics> metrics_;       // after AddMetrics
  std::atomic<std::size_t> unreachable_{0};  // members, as last sampled
  bool started_ = false;
  bool removed_ = false;
  bool forgetful_ = false;
};

}  // namespace coppice::voter
