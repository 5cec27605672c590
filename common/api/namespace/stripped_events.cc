#include "common/api/namespace/stripped_events.h"

#include <memory>

#include "common/api/namespace/rewrite.h"
#include "common/base/check.h"

namespace coppice::api {
namespace {

constexpr std::size_t kStrippedKeptBytesMax = 4U << 20;  // beside the last events

mvcc::EncodedEventsPtr StripEvents(const mvcc::EncodedEvents& events, std::string_view prefix) {
  auto out = std::make_shared<mvcc::EncodedEvents>();
  out->revision = events.revision;
  out->bytes.reserve(events.bytes.size());
  out->ends.reserve(events.size());
  for (std::size_t i = 0; i < events.size(); ++i) {
    const std::string_view event =
        std::string_view(events.bytes).substr(events.begin(i), events.end(i) - events.begin(i));
    const bool stripped = StripNamespace(prefix, kWatchResponseKeys, event, out->bytes);
    COPPICE_CHECK(stripped, "a source's events are well-formed");
    out->ends.push_back(static_cast<std::uint32_t>(out->bytes.size()) |
                        (events.ends[i] & mvcc::EncodedEvents::kDeleteMark));
  }
  return out;
}

}  // namespace

const mvcc::EncodedEventsPtr& StrippedEvents::Of(const mvcc::EncodedEventsPtr& events,
                                                 std::string_view prefix) {
  const std::pair key(events.get(), prefix.size());
  if (const auto found = kept_.find(key); found != kept_.end()) return found->second.stripped;
  if (kept_bytes_ > kStrippedKeptBytesMax) Clear();
  kept_bytes_ += mvcc::CostOf(*events);
  Pair& pair = kept_[key];
  pair.full = events;
  pair.stripped =
      memory_.Derive(events, prefix.size(), [&] { return StripEvents(*events, prefix); });
  return pair.stripped;
}

}  // namespace coppice::api
