#include "common/api/namespace/stripped_events.h"

#include <memory>

#include "common/api/namespace/rewrite.h"
#include "common/api/namespace/stream_stripper.h"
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

mvcc::EncodedEventsPtr StripSlice(Revision revision, std::string_view slice,
                                  std::string_view prefix) {
  auto out = std::make_shared<mvcc::EncodedEvents>();
  out->revision = revision;
  out->bytes.reserve(slice.size());
  StreamStripper stripper(prefix, kWatchResponseKeys);
  const bool stripped = stripper.Append(slice, out->bytes) && stripper.complete();
  COPPICE_CHECK(stripped, "a source's events are well-formed");
  out->ends.push_back(static_cast<std::uint32_t>(slice.size()));
  return out;
}

}  // namespace

const mvcc::EncodedEventsPtr& StrippedEvents::Of(const mvcc::EncodedEventsPtr& events,
                                                 std::string_view prefix) {
  const Key key(events.get(), prefix.size(), 0, 0);
  if (const auto found = kept_.find(key); found != kept_.end()) return found->second.stripped;
  return Keep(key, {events, memory_.Intern(StripEvents(*events, prefix))});
}

SharedBytes StrippedEvents::SliceOf(const mvcc::EncodedEventsPtr& events, std::string_view prefix,
                                    std::size_t begin, std::size_t end) {
  const Key key(events.get(), prefix.size(), begin, end);
  const std::string_view slice = std::string_view(events->bytes).substr(begin, end - begin);
  const auto found = kept_.find(key);
  const mvcc::EncodedEventsPtr& stripped =
      found != kept_.end()
          ? found->second.stripped
          : Keep(key, {events, memory_.Intern(StripSlice(events->revision, slice, prefix))});
  return {stripped, stripped->bytes};
}

const mvcc::EncodedEventsPtr& StrippedEvents::Keep(const Key& key, Pair pair) {
  if (kept_bytes_ > kStrippedKeptBytesMax) Clear();
  kept_bytes_ += mvcc::CostOf(*pair.stripped);
  return kept_.emplace(key, std::move(pair)).first->second.stripped;
}

}  // namespace coppice::api
