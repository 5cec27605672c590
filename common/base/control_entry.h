#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/entry.h"

// Four kinds of log entry share RecordKind::kControl. Only this file knows how their bytes differ.
namespace coppice {

enum class ControlKind : std::uint8_t {
  kNone,            // an entry of another RecordKind
  kRegistryChange,  // replica::RegistryChange
  kClusterVersion,  // replica::ClusterVersion
  kVersionDelta,    // replica::VersionDelta
  kStamp,           // mvcc::StampEntry
};

// The last three kinds begin with this prefix, and the number of their next field tells them apart.
// The bytes are a registry change that expires node 0, which releases before each kind ignored.
constexpr std::string_view kControlPrefix = "\x12\x02\x10\x01";
// The prefix, and the tag of a stamp entry's time.
constexpr std::string_view kStampEntryPrefix = "\x12\x02\x10\x01\x42";

inline ControlKind ControlKindOf(std::string_view payload) {
  if (payload.starts_with(kStampEntryPrefix)) return ControlKind::kStamp;
  if (payload.starts_with("\x12\x02\x10\x01\x22")) return ControlKind::kClusterVersion;
  if (payload.starts_with("\x12\x02\x10\x01\x3a")) return ControlKind::kVersionDelta;
  return ControlKind::kRegistryChange;
}

inline ControlKind ControlKindOf(const Entry& entry) {
  return entry.kind() == RecordKind::kControl ? ControlKindOf(entry.payload()) : ControlKind::kNone;
}

}  // namespace coppice
