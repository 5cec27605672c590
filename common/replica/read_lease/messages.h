#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/io/transport/frame.h"
#include "common/replica/read_lease/prefixes.h"

// The read lease frames of a log tail connection (docs/internals/formats.md). The protocol relies
// on the connection's order, and no ID or epoch has a meaning on another connection. Pure.
namespace coppice::replica {

constexpr std::size_t kHoldersNamedMax = 8;

// PrefixUse says how a node and the nodes below it use one prefix.
struct PrefixUse {
  std::size_t slot = 0;
  std::uint64_t holders = 0;
  std::vector<NodeId> named{};  // some of the holders
  std::uint64_t local_reads = 0;
  std::uint64_t fallback_reads = 0;  // leased reads that were served as linearizable

  void AddHolders(const PrefixUse& other);
  void AddReads(const PrefixUse& other);
  bool operator==(const PrefixUse&) const = default;
};

// A request stands until the next one replaces it, and may be answered many times.
struct ReadLeaseRequest {
  std::uint64_t id = 0;
  std::uint64_t version = 0;        // of the list
  std::vector<PrefixUse> wanted{};  // with the reads since the previous request
  bool operator==(const ReadLeaseRequest&) const = default;
};

struct ReadLeaseGrant {
  struct Item {
    std::size_t slot = 0;
    Index index;
    Micros length = 0;  // true time, from before the request was sent
    bool operator==(const Item&) const = default;
  };
  std::uint64_t epoch = 0;  // numbers the grants and recalls of the connection
  std::uint64_t request = 0;
  std::vector<Item> items{};
  bool operator==(const ReadLeaseGrant&) const = default;
};

struct ReadLeaseRecall {
  std::uint64_t epoch = 0;
  PrefixSet prefixes = 0;
  bool operator==(const ReadLeaseRecall&) const = default;
};

// The epoch in the releases of a node that is stopping. It covers the grants that are on their way.
constexpr std::uint64_t kEveryEpoch = UINT64_MAX;

// Neither the sender nor a node below it still uses a grant up to `epoch` for these prefixes.
// Without prefixes, it only shows that the sender is alive and has seen a recall.
struct ReadLeaseRelease {
  std::uint64_t epoch = 0;
  PrefixSet prefixes = 0;
  bool operator==(const ReadLeaseRelease&) const = default;
};

// The connection has closed or was replaced. This is never sent.
struct ReadLeaseLinkLost {
  bool operator==(const ReadLeaseLinkLost&) const = default;
};

using ToGrantor = std::variant<ReadLeaseLinkLost, ReadLeaseRequest, ReadLeaseRelease>;
using ToHolder = std::variant<ReadLeaseLinkLost, ReadLeaseGrant, ReadLeaseRecall>;

struct FromChild {
  std::uint64_t child = 0;  // its connection
  ToGrantor message;
  NodeId node{};
  std::string name{};  // empty while the node is not registered
};
struct ToChild {
  std::uint64_t child = 0;
  ToHolder message;
};

struct ReadLeaseFrame {
  io::FrameType type = io::FrameType::kPing;
  std::string payload;
};
ReadLeaseFrame EncodeReadLease(const ToGrantor& message);
ReadLeaseFrame EncodeReadLease(const ToHolder& message);
// These return false if the frame is malformed or of another type.
bool DecodeReadLease(io::FrameType type, std::string_view payload, ToGrantor& out);
bool DecodeReadLease(io::FrameType type, std::string_view payload, ToHolder& out);

}  // namespace coppice::replica
