#include "common/replica/read_lease/prefixes.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/coding.h"

namespace coppice::replica {
namespace {

std::string QuotedPrefix(std::string_view prefix) {
  constexpr std::size_t kShownBytes = 128;
  return fmt::format("\"{}\"{}", absl::CHexEscape(ToAbsl(prefix.substr(0, kShownBytes))),
                     prefix.size() > kShownBytes ? "..." : "");
}

mvcc::KeyRange RangeOfPrefix(std::string_view prefix) {
  mvcc::KeyRange range{std::string(prefix), std::string(prefix)};
  while (!range.end.empty() && range.end.back() == '\xff') range.end.pop_back();
  range.unbounded = range.end.empty();
  if (!range.unbounded) {
    range.end.back() = static_cast<char>(static_cast<unsigned char>(range.end.back()) + 1);
  }
  return range;
}

Status AddPrefix(std::string_view prefix, LeasedPrefixes& list) {
  if (prefix.empty()) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "coppice: a read lease prefix must not be empty, because every write would "
                      "wait for its holders");
  }
  if (prefix.size() > kLeasedPrefixBytesMax) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("coppice: a read lease prefix may have {} bytes, not {}",
                                  kLeasedPrefixBytesMax, prefix.size()));
  }
  mvcc::KeyRange range = RangeOfPrefix(prefix);
  for (const mvcc::KeyRange& listed : list.ranges) {
    if (listed == range) return OkStatus();
    if (!listed.Overlaps(range)) continue;
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("coppice: {} overlaps the read lease prefix {}; remove that first",
                    QuotedPrefix(prefix), QuotedPrefix(listed.begin)));
  }
  if (list.ranges.size() == kLeasedPrefixesMax) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("coppice: a cluster may have {} read lease prefixes; remove one, "
                                  "or replace several with a shorter one",
                                  kLeasedPrefixesMax));
  }
  const auto at = std::upper_bound(list.ranges.begin(), list.ranges.end(), range);
  list.ranges.insert(at, std::move(range));
  return OkStatus();
}

Status RemovePrefix(std::string_view prefix, LeasedPrefixes& list) {
  const auto same = [prefix](const mvcc::KeyRange& range) { return range.begin == prefix; };
  if (std::erase_if(list.ranges, same) > 0) return OkStatus();
  return MakeStatus(StatusCode::kNotFound,
                    fmt::format("coppice: {} is not a read lease prefix", QuotedPrefix(prefix)));
}

Status SetLeaseDuration(Micros duration, LeasedPrefixes& list) {
  if (duration < kReadLeaseDurationMin || duration > kReadLeaseDurationMax) {
    return MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("coppice: the read lease duration must be between {}ms and {}s",
                    kReadLeaseDurationMin / kMillisecond, kReadLeaseDurationMax / kSecond));
  }
  list.duration = duration;
  return OkStatus();
}

Status ChangeInPlace(const mvcc::ReadLeaseOp& op, LeasedPrefixes& list) {
  if (op.kind == mvcc::ReadLeaseOp::Kind::kAdd) return AddPrefix(op.prefix, list);
  if (op.kind == mvcc::ReadLeaseOp::Kind::kRemove) return RemovePrefix(op.prefix, list);
  return SetLeaseDuration(op.duration_us, list);
}

}  // namespace

PrefixSet LeasedPrefixes::All() const {
  return ranges.size() == kLeasedPrefixesMax ? kEverySlot : SlotBit(ranges.size()) - 1;
}

PrefixSet LeasedPrefixes::Containing(std::string_view key) const {
  const auto after =
      std::partition_point(ranges.begin(), ranges.end(),
                           [key](const mvcc::KeyRange& each) { return each.begin <= key; });
  if (after == ranges.begin() || !key.starts_with((after - 1)->begin)) return 0;
  return SlotBit(static_cast<std::size_t>(after - ranges.begin()) - 1);
}

PrefixSet LeasedPrefixes::Covering(const mvcc::KeyRange& range) const {
  const PrefixSet set = Containing(range.begin);
  if (set == 0) return 0;
  const mvcc::KeyRange& listed = ranges[static_cast<std::size_t>(std::countr_zero(set))];
  return listed.unbounded || (!range.unbounded && range.end <= listed.end) ? set : 0;
}

PrefixSet LeasedPrefixes::Overlapping(const mvcc::KeyRange& range) const {
  if (range.SingleKey()) return Containing(range.begin);
  PrefixSet set = 0;
  for (std::size_t slot = 0; slot < ranges.size(); ++slot) {
    if (ranges[slot].Overlaps(range)) set |= SlotBit(slot);
  }
  return set;
}

StatusOr<LeasedPrefixes> ChangePrefixes(const LeasedPrefixes& list, const mvcc::ReadLeaseOp& op) {
  LeasedPrefixes next = list;
  COPPICE_RETURN_IF_ERROR(ChangeInPlace(op, next));
  if (next != list) ++next.version;
  return next;
}

std::string Describe(const mvcc::ReadLeaseOp& op) {
  if (op.kind == mvcc::ReadLeaseOp::Kind::kSetDuration) {
    return fmt::format("set the read lease duration to {}ms", op.duration_us / kMillisecond);
  }
  return fmt::format("{} the read lease prefix {}",
                     op.kind == mvcc::ReadLeaseOp::Kind::kAdd ? "added" : "removed",
                     QuotedPrefix(op.prefix));
}

std::string EncodeLeasedPrefixes(const LeasedPrefixes& list) {
  std::string out;
  PutIntField(out, 1, list.version);
  PutIntField(out, 2, static_cast<std::uint64_t>(list.duration));
  for (const mvcc::KeyRange& range : list.ranges) PutBytesField(out, 3, range.begin);
  return out;
}

bool DecodeLeasedPrefixes(std::string_view bytes, LeasedPrefixes& out) {
  out = {};
  const auto number = [&out](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.version = value;
    return field != 2 || SetLeaseDuration(static_cast<Micros>(value), out).ok();
  };
  return ForEachField(bytes, number, [&out](std::uint32_t field, std::string_view prefix) {
    return field != 3 || AddPrefix(prefix, out).ok();
  });
}

}  // namespace coppice::replica
