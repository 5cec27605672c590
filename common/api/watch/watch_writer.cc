#include "common/api/watch/watch_writer.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "common/api/namespace/stripped_events.h"
#include "common/base/coding.h"
#include "common/base/mutant.h"

namespace coppice::api {
namespace {

// WatchResponse's field numbers.
constexpr std::uint32_t kWatchIdField = 2;
constexpr std::uint32_t kCreatedField = 3;
constexpr std::uint32_t kCanceledField = 4;
constexpr std::uint32_t kCompactRevisionField = 5;
constexpr std::uint32_t kCancelReasonField = 6;
constexpr std::uint32_t kFragmentField = 7;

constexpr std::size_t kPartBytes = 64U << 10;

// Begins a message in which `bytes` follow `head`.
void BeginResponse(WatchOut& out, std::initializer_list<std::string_view> head, std::size_t bytes) {
  for (const std::string_view piece : head) bytes += piece.size();
  out.BeginParts(bytes);
  for (const std::string_view piece : head) out.AppendPart(piece);
}

}  // namespace

inline std::string_view WatchWriter::HeaderOf(Revision revision) {
  sink_.floor = std::max(sink_.floor, revision);
  return header_.Encode(COPPICE_MUTANT(kHeaderOfStream) ? sink_.floor : revision);
}

void WatchWriter::Send(Revision revision, const Response& response) {
  Flush();
  std::string body;
  PutIntField(body, kWatchIdField, static_cast<std::uint64_t>(response.watch_id));
  PutIntField(body, kCreatedField, response.created ? 1 : 0);
  PutIntField(body, kCanceledField, response.canceled ? 1 : 0);
  PutIntField(body, kCompactRevisionField, static_cast<std::uint64_t>(response.compact_revision));
  PutBytesField(body, kCancelReasonField, response.cancel_reason);
  const std::array<std::string_view, 2> pieces{HeaderOf(revision), body};
  if (large_.has_value()) {
    after_large_.emplace_back(pieces[0]).append(pieces[1]);
    return;
  }
  out_.Write(pieces);
  if (sink_.writable && full()) Block();
}

void WatchWriter::AddEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& full_keys,
                            bool may_fragment, bool more_follows) {
  const std::string_view prefix = limits_.key_namespace;
  const bool sliced = !prefix.empty() && limits_.stripped->NeedsSlices(full_keys->bytes.size());
  const mvcc::EncodedEventsPtr& events =
      prefix.empty() || sliced ? full_keys : limits_.stripped->Of(full_keys, prefix);
  const bool fragments = may_fragment && events->bytes.size() >= limits_.response_bytes_max / 2;
  if (sliced || fragments || events->bytes.size() > limits_.unsent_bytes_max) {
    Flush();
    return BeginLarge(watcher, events, may_fragment, sliced);
  }
  watcher.floor = events->revision;
  if (gathered_.watch_id != watcher.id ||
      gathered_.bytes + events->bytes.size() > limits_.unsent_bytes_max) {
    Flush();
  }
  if (more_follows || !gathered_.revisions.empty()) {
    sink_.floor = std::max(sink_.floor, events->revision);
    gathered_.watch_id = watcher.id;
    gathered_.bytes += events->bytes.size();
    gathered_.revisions.push_back(events);
    return out_.WantPoll();
  }
  if (events->bytes.size() >= limits_.shared_bytes_min) {
    return SendEvents(watcher.id, {&events, 1}, events->bytes.size());
  }
  const WatchIdField id(watcher.id);  // the common case: one small revision
  out_.Write(
      std::array<std::string_view, 3>{HeaderOf(events->revision), id.bytes(), events->bytes});
  if (sink_.writable && full()) Block();
}

void WatchWriter::SendGathered() {
  const Gathered gathered = std::exchange(gathered_, {});
  SendEvents(gathered.watch_id, gathered.revisions, gathered.bytes);
}

void WatchWriter::SendEvents(std::int64_t watch_id,
                             std::span<const mvcc::EncodedEventsPtr> revisions, std::size_t bytes) {
  const WatchIdField id(watch_id);
  const std::string_view header = HeaderOf(revisions.back()->revision);
  if (bytes < limits_.shared_bytes_min * revisions.size()) {
    absl::InlinedVector<std::string_view, 4> pieces{header, id.bytes()};
    for (const mvcc::EncodedEventsPtr& events : revisions) pieces.emplace_back(events->bytes);
    out_.Write({pieces.data(), pieces.size()});
  } else {
    BeginResponse(out_, {header, id.bytes()}, bytes);
    for (const mvcc::EncodedEventsPtr& events : revisions)
      out_.AppendShared({events, events->bytes});
  }
  if (sink_.writable && full()) Block();
}

void WatchWriter::BeginLarge(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events,
                             bool fragments, bool strips) {
  large_ = {.watch_id = watcher.id,
            .watcher = &watcher,
            .fragments = fragments,
            .strips = strips,
            .events = events};
  if (!fragments) {
    const WatchIdField id(watcher.id);
    BeginResponse(out_, {HeaderOf(events->revision), id.bytes()}, events->bytes.size());
  }
  if (!ContinueLarge() && sink_.writable) Block();
}

bool WatchWriter::ContinueLarge() {
  Large& large = *large_;
  const std::size_t end = large.fragments ? large.events->size() : large.events->bytes.size();
  for (std::size_t sent = 0; large.next < end;) {
    if (full()) return false;
    // A client of the gateway takes a whole message without becoming full.
    if (large.strips && sent >= limits_.unsent_bytes_max) {
      out_.WantDrained();
      return false;
    }
    sent += large.fragments ? SendFragment(large) : SendPart(large);
  }
  if (large.watcher != nullptr) large.watcher->floor = large.events->revision;
  large_.reset();
  for (const std::string_view response : std::exchange(after_large_, {}))
    out_.Write({&response, 1});
  return !full();
}

SharedBytes WatchWriter::RestOfMessage() const {
  if (!large_ || large_->fragments) return {};
  const std::size_t end = large_->events->bytes.size();
  if (large_->strips && limits_.stripped->NeedsSlices(end - large_->next)) return {};
  return SliceOf(*large_, large_->next, end);
}

SharedBytes WatchWriter::SliceOf(const Large& large, std::size_t begin, std::size_t end) const {
  if (large.strips)
    return limits_.stripped->SliceOf(large.events, limits_.key_namespace, begin, end);
  return {large.events, std::string_view(large.events->bytes).substr(begin, end - begin)};
}

std::size_t WatchWriter::SendPart(Large& large) {
  const std::size_t begin = large.next;
  large.next = std::min(begin + kPartBytes, large.events->bytes.size());
  if (large.strips) {  // up to the end of an event
    const auto offset = [](std::uint32_t end) -> std::size_t {
      return end & ~mvcc::EncodedEvents::kDeleteMark;
    };
    large.next = offset(*std::ranges::lower_bound(large.events->ends, large.next, {}, offset));
  }
  out_.AppendShared(SliceOf(large, begin, large.next));
  return large.next - begin;
}

// As etcd's sendFragments: as many events as stay below the limit, one at least; every response but
// the last says `fragment`, and that only the revision before is complete.
std::size_t WatchWriter::SendFragment(Large& large) {
  constexpr std::array<char, 2> kFlag{static_cast<char>(WireTag(kFragmentField, WireType::kVarint)),
                                      1};
  const mvcc::EncodedEvents& events = *large.events;
  const WatchIdField id(large.watch_id);
  const std::size_t head_size = HeaderOf(events.revision).size() + id.bytes().size() + kFlag.size();
  const std::size_t begin = events.begin(large.next);
  std::size_t last = large.next;
  while (last + 1 < events.size() &&
         head_size + events.end(last + 1) - begin < limits_.response_bytes_max) {
    ++last;
  }
  const bool more = last + 1 < events.size();
  const std::string_view header = HeaderOf(more ? events.revision - 1 : events.revision);
  const std::size_t size = events.end(last) - begin;
  BeginResponse(out_, {header, id.bytes(), {kFlag.data(), more ? kFlag.size() : 0}}, size);
  out_.AppendShared(SliceOf(large, begin, begin + size));
  large.next = last + 1;
  return size;
}

}  // namespace coppice::api
