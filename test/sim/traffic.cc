#include "test/sim/traffic.h"

#include <fmt/format.h>

#include "common/base/check.h"

namespace coppice::sim {

Traffic::Count& Traffic::Count::operator+=(const Count& other) {
  packets += other.packets;
  frames += other.frames;
  bytes += other.bytes;
  return *this;
}

void Traffic::Sent(NodeId from, NodeId to, std::string_view packet) {
  Pair& pair = counts_[{from, to}];
  ++pair.count.packets;
  pair.count.bytes += packet.size();
  std::string_view frames;
  std::size_t size = 0;
  COPPICE_CHECK(io::ReadPacket(packet, frames, size) == io::PacketError::kOk);
  for (io::Frame frame; !frames.empty() && io::ReadFrame(frames, frame);) {
    ++pair.count.frames;
    ++pair.types[frame.type];
  }
}

Traffic::Count Traffic::Between(NodeId from, NodeId to) const {
  const auto found = counts_.find({from, to});
  return found == counts_.end() ? Count() : found->second.count;
}

Traffic::Count Traffic::From(NodeId node) const {
  Count sum;
  for (const auto& [ends, pair] : counts_) {
    if (ends.first == node) sum += pair.count;
  }
  return sum;
}

Traffic::Count Traffic::To(NodeId node) const {
  Count sum;
  for (const auto& [ends, pair] : counts_) {
    if (ends.second == node) sum += pair.count;
  }
  return sum;
}

std::uint64_t Traffic::FramesTo(NodeId node, io::FrameType type) const {
  std::uint64_t frames = 0;
  for (const auto& [ends, pair] : counts_) {
    if (ends.second == node && pair.types.contains(type)) frames += pair.types.at(type);
  }
  return frames;
}

std::string Traffic::Types(NodeId node, bool sent) const {
  std::map<io::FrameType, std::uint64_t> sum;
  for (const auto& [ends, pair] : counts_) {
    if ((sent ? ends.first : ends.second) != node) continue;
    for (const auto& [type, count] : pair.types) sum[type] += count;
  }
  std::string out;
  for (const auto& [type, count] : sum) {
    out += fmt::format("{}type {}: {}", out.empty() ? "" : ", ", static_cast<int>(type), count);
  }
  return out;
}

}  // namespace coppice::sim
