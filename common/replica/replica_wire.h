#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/base/wait.h"
#include "common/replica/registry/registration.h"

// Payloads of the frames of class kTail and of the registry's and states' frames
// (common/io/transport/frame.h, docs/internals/formats.md). All but the entries are
// Protobuf, and some are defined in proto/control.proto. Unknown fields are skipped.
// Decode functions return false at malformed bytes and never crash on any.
namespace coppice::replica {

// An upstream chain is at most this long: a learner below eight others is refused.
constexpr std::size_t kRelayDepthMax = 8;

struct TailSubscribe {  // kTailSubscribe: subscriber -> upstream
  std::uint64_t cluster_id = 0;
  NodeId node;
  Index index;               // the newest entry it has; 0 = none
  Term term;                 // of that entry
  std::uint64_t credit = 0;  // bytes of entries it takes now; kCredit grants more
  bool insist = false;       // to a leader: no follower could be reached
};

struct TailEntries {  // kTailEntries: contiguous committed entries, whole records
  Index commit;       // the newest committed entry that the upstream knows
  std::vector<EntryPtr> entries;
};

struct TailBehind {                   // kTailBehind: the gap is to be had from a voter
  Index first_index;                  // the oldest entry the upstream still has
  std::vector<std::string> voters{};  // addresses, as far as it knows them
};

enum class TailRefusal : std::uint8_t {
  kMismatch = 1,      // another history: its cluster began anew, or the subscriber's did
  kOtherCluster = 2,  // a mistake in configuration, or a restore
  kLoop = 3,          // the subscriber is on the upstream's own path
  kTooDeep = 4,
  kUseFollower = 5,  // from a leader: followers are alive
};
struct TailRefused {  // kTailRefused
  TailRefusal reason = TailRefusal::kMismatch;
  std::vector<std::string> instead;  // kUseFollower: the followers' peer addresses
};

struct TailState {  // kTailState: on connecting, when it changes, and at each heartbeat
  std::uint64_t cluster_id = 0;
  std::vector<NodeId> path;  // the upstream first, its root last
  bool rooted = false;       // the path's last is a voter: the chain is whole
  bool leader = false;
  Index commit;
  Micros round_age = -1;  // since its newest completed ReadRound round; -1 = none yet
  NodeId leader_id{};     // who leads, as far as the chain knows; 0 = unknown
  Term term{};            // and since which term
};

struct ReadRound {  // kReadRound
  std::uint64_t id = 0;
  bool relaxed = false;  // an idle refresh
  Term term{};           // of a voter that asks, when it sent this; else 0
  std::string traces{};  // contexts of the traced reads that wait for it (trace::EncodeContexts)
  Index applied{};       // by a voter that asks; 0 in most rounds
  Micros paused = 0;     // as in ReadGate::SendRound
};
struct ReadRoundReply {  // kReadRoundReply
  std::uint64_t id = 0;
  bool ok = false;
  Index index;
  bool commit_stalled = false;  // the leader has entries that it cannot commit
  // Entries up to `index` that, as far as the sender knows, no voter has applied.
  std::uint64_t unapplied = 0;
};

// kNodeState: learner or voter -> proxy, about the event loop at which the connection ends.
struct NodeState {
  NodeId id;
  NodeRole role = NodeRole::kLearner;
  bool ready = false;
  bool draining = false;
  NodeId leader;  // 0 = unknown
  Term term;
  Index applied;
  Revision revision = 0;
  Micros staleness = -1;  // -1 = never confirmed
  std::uint64_t registry_version = 0;
  std::uint32_t alarms = 0;  // bit N: mvcc::AlarmType N is raised by some member
  // How many reads the connection's proxy may have in flight; 0: the node does not say.
  std::uint32_t reads_max = 0;
  bool overloaded = false;      // new watches are better opened elsewhere
  bool has_state = false;       // it serves serializable reads even if it was never confirmed
  std::uint32_t busy = 0;       // percent of its recent time (node::ReadGrant::busy)
  bool commit_stalled = false;  // as in ReadRoundReply
  bool attached = false;        // writes go to an etcd, so they may work although no node is ready
  std::vector<Wait> waits{};    // with the report as time 0, in whole milliseconds
  std::uint32_t loop = 0;       // the index of this I/O loop
  std::uint32_t loops = 0;      // how many the node has
  bool slow = false;  // it is unready only because it applies slowly, and still takes writes
  // Partial copies of the registry have been sent all their changes up to this version.
  std::uint64_t registry_sent = 0;
  std::uint64_t proxies = 0;  // that are registered
  bool idle = false;  // until the connection is used, the next status may take kIdleStatusInterval
};

// The longest time between two kNodeState frames, and the same after one with NodeState::idle.
constexpr Micros kStatusInterval = 500 * kMillisecond;
constexpr Micros kIdleStatusInterval = 2 * kSecond;
constexpr Micros kIdleStatusDelay = kIdleStatusInterval - kStatusInterval;

// kRegistryFollow: proxy -> learner or voter, which from then on sends what changes in the
// registry.
struct RegistryFollow {
  std::uint64_t version = 0;  // that the proxy has; 0: none, so it needs the whole contents
  bool end = false;           // nothing more, please
  bool partial = false;       // for a partial copy (Registry::partial)
  std::string name{};         // the proxy's, with `partial`
};

std::string EncodeTailSubscribe(const TailSubscribe& message);
bool DecodeTailSubscribe(std::string_view bytes, TailSubscribe& out);
// Entries keep their bytes: the payload is the commit index (u64) and the records.
std::string EncodeTailEntries(const TailEntries& message);
std::size_t TailEntriesSize(const TailEntries& message);
void AppendTailEntries(const TailEntries& message, std::string& out);
// Verifies each record's checksums and that the entries are contiguous.
bool DecodeTailEntries(std::string_view bytes, TailEntries& out);
std::string EncodeTailBehind(const TailBehind& message);
bool DecodeTailBehind(std::string_view bytes, TailBehind& out);
std::string EncodeTailRefused(const TailRefused& message);
bool DecodeTailRefused(std::string_view bytes, TailRefused& out);
std::string EncodeTailState(const TailState& message);
bool DecodeTailState(std::string_view bytes, TailState& out);
std::string EncodeReadRound(const ReadRound& message);
bool DecodeReadRound(std::string_view bytes, ReadRound& out);
std::string EncodeReadRoundReply(const ReadRoundReply& message);
bool DecodeReadRoundReply(std::string_view bytes, ReadRoundReply& out);
std::string EncodeTailCredit(std::uint32_t bytes);  // kCredit on a tail connection
bool DecodeTailCredit(std::string_view bytes, std::uint32_t& out);
std::string EncodeRenewBundle(const RenewBundle& message);
bool DecodeRenewBundle(std::string_view bytes, RenewBundle& out);
std::string EncodeNodeState(const NodeState& message);
bool DecodeNodeState(std::string_view bytes, NodeState& out);
std::string EncodeRegistryFollow(const RegistryFollow& message);
bool DecodeRegistryFollow(std::string_view bytes, RegistryFollow& out);
// kRegistry: registry.h.

}  // namespace coppice::replica
