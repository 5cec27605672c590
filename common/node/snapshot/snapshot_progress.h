#pragma once

#include <cstdint>
#include <string>

namespace coppice::node {

// How far a node has come with the snapshot that it needs.
struct SnapshotProgress {
  enum class Phase : std::uint8_t {
    kNone,
    kChoosingSource,
    kReceiving,  // counts bytes
    kIndexing,   // counts bytes
    kReplaying,  // counts the entries that were committed after the snapshot; `total` grows
  };
  Phase phase = Phase::kNone;
  std::string source{};  // the peer address, as HOST:PORT
  std::uint64_t done = 0;
  std::uint64_t total = 0;  // 0: unknown
  std::string problem{};    // why the node is not advancing or cannot keep up; may be empty

  bool operator==(const SnapshotProgress&) const = default;
};

}  // namespace coppice::node
