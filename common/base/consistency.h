#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice {

// Only Range and Txn requests are kLeased. The node that serves one makes it kLinearizable unless
// it holds read leases for all of its keys.
enum class ReadMode : std::uint8_t {
  kLinearizable = 0,
  kBounded = 1,
  kSerializable = 2,
  kLeased = 3
};
constexpr std::array<ReadMode, 4> kReadModes = {ReadMode::kLinearizable, ReadMode::kBounded,
                                                ReadMode::kSerializable, ReadMode::kLeased};

// As in coppice-consistency.
constexpr std::string_view NameOf(ReadMode mode) {
  switch (mode) {
    case ReadMode::kLinearizable:
      return "linearizable";
    case ReadMode::kBounded:
      return "bounded";
    case ReadMode::kSerializable:
      return "serializable";
    case ReadMode::kLeased:
      return "leased";
  }
  return "unknown";
}

// A higher rank promises all that a lower one does.
constexpr int StrictnessOf(ReadMode mode) {
  switch (mode) {
    case ReadMode::kSerializable:
      return 0;
    case ReadMode::kBounded:
      return 1;
    case ReadMode::kLeased:
      return 2;
    case ReadMode::kLinearizable:
      break;
  }
  return 3;
}

constexpr ReadMode WithoutLease(ReadMode mode) {
  return mode == ReadMode::kLeased ? ReadMode::kLinearizable : mode;
}

// What a request may be served from (docs/using/consistency.md).
// Invariant: max_staleness is set only with kBounded, and kBounded has one bound at least.
struct Consistency {
  ReadMode mode = ReadMode::kLinearizable;
  std::optional<Micros> max_staleness;
  Revision min_revision = 0;          // 0 = none; goes with every mode
  std::uint64_t session_cluster = 0;  // cluster id named in coppice-min-revision; 0 = none
  bool trailers = false;        // the request carried coppice-* metadata: answer with trailers
  bool require_leader = false;  // `hasleader: true`

  bool operator==(const Consistency&) const = default;
};

// What a proxy tells a backend about a linearizable read, so that it can share a round (ADR 0065).
struct ReadPacing {
  std::uint16_t paused = 0;  // microseconds for which the proxy has held it
  bool leader_busy = false;
  bool operator==(const ReadPacing&) const = default;
};

}  // namespace coppice
