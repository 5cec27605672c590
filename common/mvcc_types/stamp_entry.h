#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/control_entry.h"
#include "common/base/time.h"

// The log entry that gives the writes after it their time and source (ADR 0063). Times are
// microseconds since 1970 in UTC. Pure.
namespace coppice::mvcc {

constexpr Micros kStampTimeMax = 253'402'300'799 * kSecond;  // the end of the year 9999

// StampTime is the time of a batch of writes.
struct StampTime {
  Micros time = 0;       // never below an earlier one in the log
  Micros raised_by = 0;  // from the voters' clock
  bool clamped = false;  // the time may be wrong

  Micros clock() const { return time - raised_by; }
  bool operator==(const StampTime&) const = default;
};
void PutStampTime(std::string& out, const StampTime& time);
// Removes the time from the front of `bytes`. False if it is malformed.
bool ReadStampTime(std::string_view& bytes, StampTime& time);

// A source says where a write came from. It is one of these, or a client's IPv4 or IPv6 address and
// port in network order.
constexpr std::string_view kSourceUnknown = "?";
constexpr std::string_view kSourceCluster = "c";  // a lease has expired
constexpr std::size_t kSourceIpv4Bytes = 6;
constexpr std::size_t kSourceIpv6Bytes = 18;

// The payload repeats this field for each entry that follows. It is empty for one without a stamp.
constexpr std::uint32_t kStampSourceField = 9;

inline bool IsStampEntry(const Entry& entry) {
  return ControlKindOf(entry) == ControlKind::kStamp;
}

// The time is 0 unless it is a stamp entry with a valid one.
StampTime StampTimeOf(const Entry& entry);
inline Micros TimeOfStampEntry(const Entry& entry) {
  return StampTimeOf(entry).time;
}

struct StampEntry {
  StampTime time;
  std::vector<std::string_view> sources{};  // point into the payload
};
// Returns the payload up to its sources.
std::string BeginStampEntry(const StampTime& time);
bool DecodeStampEntry(std::string_view payload, StampEntry& out);

}  // namespace coppice::mvcc
