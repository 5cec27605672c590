#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>

#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/base/time.h"
#include "voter/raft/messages.h"

namespace coppice::voter {

// PeerMetrics keeps etcd's series of Raft traffic and round trips, labelled with the peer's ID.
//
// A leader measures round trips about once a second, from the heartbeat that announces a ReadIndex
// round to the reply that echoes it. Other pairs of voters exchange nothing that could be timed,
// and record the kernel's TCP round trip instead.
//
// Only members get their own series, and only the first kLabelledMax. The rest count as peer "0".
// Pure: time is an input. The registry outlives it. Thread: the core loop's.
class PeerMetrics {
 public:
  static constexpr std::size_t kLabelledMax = 64;
  static constexpr Micros kInterval = kSecond;  // between round trip samples of one peer

  explicit PeerMetrics(metrics::Registry& registry);

  void AddMember(NodeId id);
  void Sent(Time now, NodeId to, const raft::Message& message, std::size_t bytes);
  void Dropped(NodeId to);
  void Received(Time now, NodeId from, const raft::Message& message, std::size_t bytes);
  // Records the kernel's figure, 0 if it has none, unless heartbeats to that peer are being timed.
  void NetworkRoundTrip(Time now, NodeId id, Micros round_trip);

 private:
  struct Probe {
    std::uint64_t round;
    Time sent_at;
  };
  struct Peer {
    metrics::Counter& sent_bytes;
    metrics::Counter& received_bytes;
    metrics::Counter& failures;
    metrics::Histogram& round_trips;
    Term term{};              // of the last append sent
    std::uint64_t round = 0;  // of that append
    std::optional<Probe> probe{};
    Time next_probe_at = 0;
  };

  Peer Register(NodeId id);
  Peer& Find(NodeId id);

  metrics::Registry& registry_;
  Peer others_;
  std::map<NodeId, Peer> members_;
};

}  // namespace coppice::voter
