#include "common/replica/read_lease/messages.h"

#include <utility>

#include "common/base/coding.h"

namespace coppice::replica {
namespace {

// Far above any real length, and low enough that arithmetic on it cannot overflow.
constexpr std::uint64_t kGrantLengthMax = 4 * kReadLeaseDurationMax;

std::string EncodeUse(const PrefixUse& use) {
  std::string out;
  PutIntField(out, 1, use.slot + 1);  // an empty message would be left out
  PutIntField(out, 2, use.holders);
  for (const NodeId id : use.named) PutIntField(out, 3, id.value());
  PutIntField(out, 4, use.local_reads);
  PutIntField(out, 5, use.fallback_reads);
  return out;
}

bool DecodeUse(std::string_view bytes, PrefixUse& out) {
  out.slot = kLeasedPrefixesMax;
  const bool valid = ForEachNumber(bytes, [&out](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.slot = value - 1;
    if (field == 2) out.holders = value;
    if (field == 3 && value != 0) out.named.emplace_back(value);
    if (field == 4) out.local_reads = value;
    if (field == 5) out.fallback_reads = value;
    return out.named.size() <= kHoldersNamedMax;
  });
  return valid && out.slot < kLeasedPrefixesMax;
}

std::string EncodeItem(const ReadLeaseGrant::Item& item) {
  std::string out;
  PutIntField(out, 1, item.slot + 1);
  PutIntField(out, 2, item.index.value());
  PutIntField(out, 3, static_cast<std::uint64_t>(item.length));
  return out;
}

bool DecodeItem(std::string_view bytes, ReadLeaseGrant::Item& out) {
  out.slot = kLeasedPrefixesMax;
  const bool valid = ForEachNumber(bytes, [&out](std::uint32_t field, std::uint64_t value) {
    if (field == 1) out.slot = value - 1;
    if (field == 2) out.index = Index(value);
    if (field == 3) out.length = static_cast<Micros>(value);
    return field != 3 || value <= kGrantLengthMax;
  });
  return valid && out.slot < kLeasedPrefixesMax;
}

// Every message starts with two numbers.
std::string EncodeNumbers(std::uint64_t first, std::uint64_t second) {
  std::string out;
  PutIntField(out, 1, first);
  PutIntField(out, 2, second);
  return out;
}

auto IntoNumbers(std::uint64_t& first, std::uint64_t& second) {
  return [&first, &second](std::uint32_t field, std::uint64_t value) {
    if (field == 1) first = value;
    if (field == 2) second = value;
    return true;
  };
}

template <typename Item>
auto IntoList(std::vector<Item>& items, bool (*decode)(std::string_view, Item&)) {
  return [&items, decode](std::uint32_t field, std::string_view bytes) {
    return field != 3 || (items.size() < kLeasedPrefixesMax && decode(bytes, items.emplace_back()));
  };
}

}  // namespace

void PrefixUse::AddHolders(const PrefixUse& other) {
  holders += other.holders;
  for (const NodeId id : other.named) {
    if (named.size() < kHoldersNamedMax) named.push_back(id);
  }
}

void PrefixUse::AddReads(const PrefixUse& other) {
  local_reads += other.local_reads;
  fallback_reads += other.fallback_reads;
}

ReadLeaseFrame EncodeReadLease(const ToGrantor& message) {
  if (const auto* release = std::get_if<ReadLeaseRelease>(&message)) {
    return {io::FrameType::kReadLeaseRelease, EncodeNumbers(release->epoch, release->prefixes)};
  }
  const auto& request = std::get<ReadLeaseRequest>(message);
  std::string out = EncodeNumbers(request.id, request.version);
  for (const PrefixUse& use : request.wanted) PutBytesField(out, 3, EncodeUse(use));
  return {io::FrameType::kReadLeaseRequest, std::move(out)};
}

ReadLeaseFrame EncodeReadLease(const ToHolder& message) {
  if (const auto* recall = std::get_if<ReadLeaseRecall>(&message)) {
    return {io::FrameType::kReadLeaseRecall, EncodeNumbers(recall->epoch, recall->prefixes)};
  }
  const auto& grant = std::get<ReadLeaseGrant>(message);
  std::string out = EncodeNumbers(grant.epoch, grant.request);
  for (const ReadLeaseGrant::Item& item : grant.items) PutBytesField(out, 3, EncodeItem(item));
  return {io::FrameType::kReadLeaseGrant, std::move(out)};
}

bool DecodeReadLease(io::FrameType type, std::string_view payload, ToGrantor& out) {
  if (type == io::FrameType::kReadLeaseRelease) {
    auto& release = out.emplace<ReadLeaseRelease>();
    return ForEachNumber(payload, IntoNumbers(release.epoch, release.prefixes));
  }
  auto& request = out.emplace<ReadLeaseRequest>();
  return type == io::FrameType::kReadLeaseRequest &&
         ForEachField(payload, IntoNumbers(request.id, request.version),
                      IntoList(request.wanted, DecodeUse));
}

bool DecodeReadLease(io::FrameType type, std::string_view payload, ToHolder& out) {
  if (type == io::FrameType::kReadLeaseRecall) {
    auto& recall = out.emplace<ReadLeaseRecall>();
    return ForEachNumber(payload, IntoNumbers(recall.epoch, recall.prefixes));
  }
  auto& grant = out.emplace<ReadLeaseGrant>();
  return type == io::FrameType::kReadLeaseGrant &&
         ForEachField(payload, IntoNumbers(grant.epoch, grant.request),
                      IntoList(grant.items, DecodeItem));
}

}  // namespace coppice::replica
