#include "common/io/transport/envelope.h"

#include <algorithm>

#include "common/base/coding.h"

namespace coppice::io {
namespace {

constexpr int kTailKeysBits = 13;
constexpr std::uint32_t kTailKeysMask = (1U << kTailKeysBits) - 1;
constexpr std::uint32_t kTailWorkMask = (1U << (24 - kTailKeysBits)) - 1;

// Numbers below 1,000 are their own codes, and each further decade has 900.
std::uint32_t ToThreeDigits(std::uint64_t number, std::uint32_t code_max) {
  std::uint32_t decades = 0;
  for (; number >= 1000; number /= 10) ++decades;
  return std::min(static_cast<std::uint32_t>(number) + 900 * decades, code_max);
}

std::uint64_t FromThreeDigits(std::uint32_t code) {
  std::uint64_t unit = 1;
  for (; code >= 1000; code -= 900) unit *= 10;
  return code * unit;
}

// Layout: size u16 of what follows, flags u8, mode u8, hops u8, authenticated_by u8, then the
// fields that the flags name, in this order.
enum Flag : std::uint8_t {
  kHasDeadline = 1,
  kHasBounds = 2,
  kTrailers = 4,
  kRequireLeader = 8,
  kHasTrace = 32,
  kHasPrincipal = 64,  // principal and token
  kHasClient = 128,
};
constexpr std::size_t kFixedSize = 4;
constexpr std::size_t kAddressSize = 18;
constexpr std::size_t kPacingSize = 3;
// Of an envelope without its strings: up to four varints, five fixed numbers, an address and the
// pacing.
constexpr std::size_t kNumbersSizeMax =
    2 + kFixedSize + 4 * kVarintSizeMax + 5 * 8 + kAddressSize + kPacingSize;
constexpr std::uint64_t kNumberMax = INT64_MAX;  // of what is signed here

template <typename Int>
char* WriteLe(char* p, Int value) {
  SetLe(p, value);
  return p + sizeof(value);
}

void PutShort(std::string& out, std::string_view text) {
  PutVarint(out, text.size());
  out.append(text);
}

std::uint8_t FlagsOf(const Envelope& envelope) {
  const Consistency& want = envelope.consistency;
  std::uint8_t flags = 0;
  if (envelope.deadline_left > 0) flags |= kHasDeadline;
  if (want.max_staleness || want.min_revision != 0 || want.session_cluster != 0)
    flags |= kHasBounds;
  if (want.trailers) flags |= kTrailers;
  if (want.require_leader) flags |= kRequireLeader;
  if ((envelope.trace_high | envelope.trace_low | envelope.span) != 0) flags |= kHasTrace;
  if (!envelope.principal.empty() || !envelope.token.empty()) flags |= kHasPrincipal;
  if (envelope.client != 0) flags |= kHasClient;
  return flags;
}

bool ReadBounds(WireReader& reader, Consistency& want) {
  std::uint64_t staleness = 0;
  std::uint64_t revision = 0;
  if (!reader.Varint(staleness) || !reader.Varint(revision) ||
      !reader.Fixed(want.session_cluster) || staleness > kNumberMax || revision > kNumberMax) {
    return false;
  }
  if (staleness != 0) want.max_staleness = static_cast<Micros>(staleness - 1);
  want.min_revision = static_cast<Revision>(revision);
  return true;
}

}  // namespace

void PutEnvelope(std::string& out, const Envelope& envelope) {
  const Consistency& want = envelope.consistency;
  const std::uint8_t flags = FlagsOf(envelope);
  const std::size_t start = out.size();
  char numbers[kNumbersSizeMax];
  char* p = WriteLe<std::uint16_t>(numbers, 0);
  p = WriteLe<std::uint8_t>(p, flags);
  p = WriteLe<std::uint8_t>(p, static_cast<std::uint8_t>(want.mode));
  p = WriteLe<std::uint8_t>(p, envelope.hops);
  p = WriteLe<std::uint8_t>(p, static_cast<std::uint8_t>(envelope.authenticated_by));
  if ((flags & kHasDeadline) != 0)
    p = WriteVarint(p, static_cast<std::uint64_t>(envelope.deadline_left));
  if ((flags & kHasBounds) != 0) {
    p = WriteVarint(p,
                    want.max_staleness ? static_cast<std::uint64_t>(*want.max_staleness) + 1 : 0);
    p = WriteVarint(p, static_cast<std::uint64_t>(want.min_revision));
    p = WriteLe(p, want.session_cluster);
  }
  if ((flags & kHasTrace) != 0) {
    p = WriteLe(p, envelope.trace_high);
    p = WriteLe(p, envelope.trace_low);
    p = WriteLe(p, envelope.span);
  }
  if ((flags & kHasPrincipal) != 0) {
    out.append(numbers, static_cast<std::size_t>(p - numbers));
    p = numbers;
    PutShort(out, envelope.principal);
    PutShort(out, envelope.token);
  }
  if ((flags & kHasClient) != 0) p = WriteLe(p, envelope.client);
  const bool has_pacing = envelope.pacing != ReadPacing();
  // A reader takes whatever follows for the epoch.
  if (envelope.authenticated_by == AuthenticatedBy::kToken &&
      (envelope.epoch != 0 || envelope.port != 0 || has_pacing)) {
    p = WriteVarint(p, envelope.epoch);
  }
  if (envelope.port != 0) {
    p = WriteLe(WriteLe(WriteLe(p, envelope.address_high), envelope.address_low), envelope.port);
  }
  if (has_pacing) {
    p = WriteLe<std::uint8_t>(WriteLe(p, envelope.pacing.paused), envelope.pacing.leader_busy);
  }
  out.append(numbers, static_cast<std::size_t>(p - numbers));
  SetLe(out.data() + start, static_cast<std::uint16_t>(out.size() - start - 2));
}

bool ReadEnvelope(std::string_view& data, Envelope& envelope) {
  if (data.size() < 2) return false;
  const std::size_t size = GetLe<std::uint16_t>(data.data());
  if (size < kFixedSize || data.size() - 2 < size) return false;
  const char* p = data.data() + 2;
  const auto flags = static_cast<std::uint8_t>(p[0]);
  envelope = Envelope();
  if (static_cast<std::uint8_t>(p[1]) > static_cast<std::uint8_t>(ReadMode::kLeased)) return false;
  envelope.consistency.mode = static_cast<ReadMode>(p[1]);
  envelope.consistency.trailers = (flags & kTrailers) != 0;
  envelope.consistency.require_leader = (flags & kRequireLeader) != 0;
  envelope.hops = static_cast<std::uint8_t>(p[2]);
  envelope.authenticated_by = static_cast<AuthenticatedBy>(p[3]);
  WireReader reader(data.substr(2 + kFixedSize, size - kFixedSize));
  std::uint64_t deadline = 0;
  if ((flags & kHasDeadline) != 0 && (!reader.Varint(deadline) || deadline > kNumberMax)) {
    return false;
  }
  envelope.deadline_left = static_cast<Micros>(deadline);
  if ((flags & kHasBounds) != 0 && !ReadBounds(reader, envelope.consistency)) return false;
  if ((flags & kHasTrace) != 0 &&
      !(reader.Fixed(envelope.trace_high) && reader.Fixed(envelope.trace_low) &&
        reader.Fixed(envelope.span))) {
    return false;
  }
  if ((flags & kHasPrincipal) != 0 &&
      !(reader.Bytes(envelope.principal) && reader.Bytes(envelope.token))) {
    return false;
  }
  if ((flags & kHasClient) != 0 && !reader.Fixed(envelope.client)) return false;
  const bool has_epoch = envelope.authenticated_by == AuthenticatedBy::kToken && !reader.done();
  if (has_epoch && !reader.Varint(envelope.epoch)) return false;
  if (reader.left() >= kAddressSize) {
    reader.Fixed(envelope.address_high);
    reader.Fixed(envelope.address_low);
    reader.Fixed(envelope.port);
  }
  if (reader.left() >= kPacingSize) {
    std::uint8_t leader_busy = 0;
    reader.Fixed(envelope.pacing.paused);
    reader.Fixed(leader_busy);
    envelope.pacing.leader_busy = leader_busy != 0;
  }
  data.remove_prefix(2 + size);
  return true;  // what a newer sender put behind the known fields is skipped
}

void PutReplyTail(std::string& out, const ReplyTail& tail) {
  char bytes[kReplyTailSize] = {};
  SetLe(bytes, tail.served_by);
  SetLe(bytes + 8, tail.staleness_ms_x8);
  SetLe(bytes + 12, tail.mode);
  if (tail.keys != 0 || tail.work_ms != 0) {
    const std::uint32_t cost = ToThreeDigits(tail.keys, kTailKeysMask) |
                               ToThreeDigits(tail.work_ms, kTailWorkMask) << kTailKeysBits;
    SetLe(bytes + 12, cost << 8 | tail.mode);
  }
  SetLe(bytes + 16, tail.compact_revision);
  out.append(bytes, kReplyTailSize);
}

ReplyTail ReadReplyTail(std::string_view last24) {
  ReplyTail tail;
  tail.served_by = GetLe<std::uint64_t>(last24.data());
  tail.staleness_ms_x8 = GetLe<std::uint32_t>(last24.data() + 8);
  tail.mode = static_cast<std::uint8_t>(last24[12]);
  const std::uint32_t cost = GetLe<std::uint32_t>(last24.data() + 12) >> 8;
  tail.keys = FromThreeDigits(cost & kTailKeysMask);
  tail.work_ms = FromThreeDigits(cost >> kTailKeysBits);
  tail.compact_revision = GetLe<Revision>(last24.data() + 16);
  return tail;
}

}  // namespace coppice::io
