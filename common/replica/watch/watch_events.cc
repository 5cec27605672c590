#include "common/replica/watch/watch_events.h"

#include <string>
#include <utility>

#include "common/base/coding.h"

namespace coppice::replica {
namespace {

// Field numbers of etcd's rpc.proto and kv.proto.
constexpr std::uint32_t kEventsField = 11;  // of a WatchResponse
constexpr std::uint32_t kKvField = 2;       // of an Event
constexpr std::uint32_t kKeyField = 1;      // of a KeyValue
constexpr char kEventsTag = static_cast<char>(WireTag(kEventsField, WireType::kBytes));
constexpr char kTypeTag = static_cast<char>(WireTag(1, WireType::kVarint));
constexpr char kKvTag = static_cast<char>(WireTag(kKvField, WireType::kBytes));
constexpr char kPrevKvTag = static_cast<char>(WireTag(3, WireType::kBytes));
constexpr char kDelete = 1;

std::size_t FieldSize(std::string_view bytes) {
  return 1 + static_cast<std::size_t>(VarintSize(bytes.size())) + bytes.size();
}

void PutField(std::string& out, char tag, std::string_view bytes) {
  out.push_back(tag);
  PutVarint(out, bytes.size());
  out.append(bytes);
}

std::string_view KvOfEvent(const mvcc::EncodedEvents& events, std::size_t i) {
  const std::string_view bytes(events.bytes);
  const std::string_view event =
      BytesFieldOf(bytes.substr(events.begin(i), events.end(i) - events.begin(i)), kEventsField);
  return BytesFieldOf(event, kKvField);
}

// The events for whose index `wanted` is true.
template <typename Wanted>
mvcc::EncodedEventsPtr Select(const mvcc::EncodedEventsPtr& events, const Wanted& wanted) {
  std::size_t count = 0;
  for (std::size_t i = 0; i < events->size(); ++i) count += wanted(i) ? 1 : 0;
  if (count == 0) return nullptr;
  if (count == events->size()) return events;
  auto out = std::make_shared<mvcc::EncodedEvents>();
  out->revision = events->revision;
  out->ends.reserve(count);
  for (std::size_t i = 0; i < events->size(); ++i) {
    if (wanted(i)) CopyEvents(*events, i, i + 1, *out);
  }
  return out;
}

}  // namespace

void AppendEvent(mvcc::EncodedEvents& out, bool is_delete, std::string_view kv,
                 std::string_view prev_kv) {
  const std::size_t size =
      (is_delete ? 2 : 0) + FieldSize(kv) + (prev_kv.empty() ? 0 : FieldSize(prev_kv));
  std::string& bytes = out.bytes;
  if (bytes.empty()) bytes.reserve(size + kVarintSizeMax);
  bytes.push_back(kEventsTag);
  PutVarint(bytes, size);
  if (is_delete) {
    bytes.push_back(kTypeTag);
    bytes.push_back(kDelete);
  }
  PutField(bytes, kKvTag, kv);
  if (!prev_kv.empty()) PutField(bytes, kPrevKvTag, prev_kv);
  out.ends.push_back(static_cast<std::uint32_t>(bytes.size()) |
                     (is_delete ? mvcc::EncodedEvents::kDeleteMark : 0));
}

mvcc::EncodedEventsPtr Filter(const mvcc::EncodedEventsPtr& events, mvcc::WatchFilters filters) {
  return Select(events, [&](std::size_t i) {
    return events->is_delete(i) ? !filters.no_delete : !filters.no_put;
  });
}

mvcc::EncodedEventsPtr Within(const mvcc::EncodedEventsPtr& events, const mvcc::KeyRange& range) {
  return Select(events, [&](std::size_t i) { return range.Contains(KeyOf(*events, i)); });
}

mvcc::EncodedEventsPtr WithoutPrevKv(const mvcc::EncodedEvents& events) {
  auto out = std::make_shared<mvcc::EncodedEvents>();
  out->revision = events.revision;
  out->ends.reserve(events.size());
  for (std::size_t i = 0; i < events.size(); ++i) {
    AppendEvent(*out, events.is_delete(i), KvOfEvent(events, i), {});
  }
  return out;
}

std::string_view KeyOf(const mvcc::EncodedEvents& events, std::size_t i) {
  return BytesFieldOf(KvOfEvent(events, i), kKeyField);
}

void CopyEvents(const mvcc::EncodedEvents& from, std::size_t first, std::size_t last,
                mvcc::EncodedEvents& out) {
  const std::uint32_t begin = from.begin(first);
  const auto base = static_cast<std::uint32_t>(out.bytes.size());
  for (std::size_t i = first; i < last; ++i) {
    out.ends.push_back((from.end(i) - begin + base) |
                       (from.is_delete(i) ? mvcc::EncodedEvents::kDeleteMark : 0));
  }
  if (first < last) out.bytes.append(from.bytes, begin, from.end(last - 1) - begin);
}

}  // namespace coppice::replica
