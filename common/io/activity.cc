#include "common/io/activity.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <array>

namespace coppice::io {
namespace {

constexpr std::uint64_t kMappedIpv4 = 0xffff;  // of `low`, its upper half

}  // namespace

Origin Origin::FromBytes(std::string_view address, std::uint16_t port) {
  Origin origin{0, kMappedIpv4, port};  // 16 bytes shift this prefix out
  for (const char byte : address) {
    origin.high = origin.high << 8 | origin.low >> 56;
    origin.low = origin.low << 8 | static_cast<std::uint8_t>(byte);
  }
  return origin;
}

std::string Origin::ToString() const {
  if (port == 0) return fmt::format("node {:x}", low);
  if (high == 0 && low >> 32 == kMappedIpv4) {
    return fmt::format("{}.{}.{}.{}:{}", low >> 24 & 255, low >> 16 & 255, low >> 8 & 255,
                       low & 255, port);
  }
  std::array<std::uint8_t, 16> bytes{};
  for (std::size_t i = 0; i < 8; ++i) {
    bytes[i] = static_cast<std::uint8_t>(high >> (56 - 8 * i));
    bytes[i + 8] = static_cast<std::uint8_t>(low >> (56 - 8 * i));
  }
  std::array<char, INET6_ADDRSTRLEN> text{};
  return fmt::format("[{}]:{}", inet_ntop(AF_INET6, bytes.data(), text.data(), text.size()), port);
}

Activity LoopWatch::activity() const {
  Activity activity;
  activity.what = what_.load(std::memory_order_relaxed);
  activity.bytes = bytes_.load(std::memory_order_relaxed);
  activity.origin = {high_.load(std::memory_order_relaxed), low_.load(std::memory_order_relaxed),
                     port_.load(std::memory_order_relaxed)};
  return activity;
}

}  // namespace coppice::io
