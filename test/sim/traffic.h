#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/ids.h"
#include "common/io/transport/frame.h"

namespace coppice::sim {

// Traffic counts what processes send each other over internal connections. Clients' calls are not
// in it. Thread: the world's.
class Traffic {
 public:
  struct Count {
    std::uint64_t packets =
        0;  // what one turn sends over one connection: a system call on a machine
    std::uint64_t frames = 0;  // the messages in them
    std::uint64_t bytes = 0;   // of packets, with their headers
    Count& operator+=(const Count& other);
  };

  void Sent(NodeId from, NodeId to, std::string_view packet);
  void Clear() { counts_.clear(); }

  // Between two processes, in one direction.
  Count Between(NodeId from, NodeId to) const;
  // All that a process sent, and all that it was sent.
  Count From(NodeId node) const;
  Count To(NodeId node) const;
  // How many frames of one type `node` was sent.
  std::uint64_t FramesTo(NodeId node, io::FrameType type) const;
  // "raft 100, tail-state 50": the frames that `node` sent, or was sent, by their type.
  std::string Types(NodeId node, bool sent) const;

 private:
  struct Pair {
    Count count;
    std::map<io::FrameType, std::uint64_t> types;
  };
  std::map<std::pair<NodeId, NodeId>, Pair> counts_;
};

}  // namespace coppice::sim
