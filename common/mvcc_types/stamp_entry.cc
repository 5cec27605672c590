#include "common/mvcc_types/stamp_entry.h"

#include "common/base/coding.h"

namespace coppice::mvcc {

void PutStampTime(std::string& out, const StampTime& time) {
  PutVarint(out, static_cast<std::uint64_t>(time.time));
  PutVarint(out, static_cast<std::uint64_t>(time.raised_by) << 1 | (time.clamped ? 1U : 0U));
}

bool ReadStampTime(std::string_view& bytes, StampTime& time) {
  WireReader reader(bytes);
  std::uint64_t at = 0;
  std::uint64_t raised = 0;
  if (!reader.Varint(at) || !reader.Varint(raised)) return false;
  if (at == 0 || at > kStampTimeMax || raised >> 1 > at) return false;
  time = {static_cast<Micros>(at), static_cast<Micros>(raised >> 1), (raised & 1) != 0};
  bytes.remove_prefix(bytes.size() - reader.left());
  return true;
}

std::string BeginStampEntry(const StampTime& time) {
  std::string body;
  PutStampTime(body, time);
  std::string payload(kStampEntryPrefix);
  PutVarint(payload, body.size());
  return payload + body;
}

StampTime StampTimeOf(const Entry& entry) {
  if (!IsStampEntry(entry)) return {};
  std::string_view bytes;
  StampTime time;
  WireReader reader(entry.payload().substr(kStampEntryPrefix.size()));
  return reader.Bytes(bytes) && ReadStampTime(bytes, time) ? time : StampTime();
}

bool DecodeStampEntry(std::string_view payload, StampEntry& out) {
  if (!payload.starts_with(kStampEntryPrefix)) return false;
  WireReader reader(payload.substr(kStampEntryPrefix.size()));
  std::string_view time;
  if (!reader.Bytes(time) || !ReadStampTime(time, out.time)) return false;
  out.sources.clear();
  out.sources.reserve(reader.left() / (2 + kSourceIpv4Bytes));
  for (WireField field; reader.Next(field);) {
    if (field.number != kStampSourceField) continue;
    if (field.bytes.size() > kSourceIpv6Bytes) return false;
    out.sources.push_back(field.bytes);
  }
  return !reader.failed();
}

}  // namespace coppice::mvcc
