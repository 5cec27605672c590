#include "loadgen/generator/watchers.h"

#include <algorithm>
#include <utility>

#include "client/credentials.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kReopenAfter = 20 * kMillisecond;
constexpr int kRefusedTokensMax = 5;

}  // namespace

Watchers::Watchers(io::Loop& loop, const Options& options, Revision start, Listener& listener)
    : loop_(loop),
      single_keys_(options.scenario == Scenario::kWatch),
      prev_kv_(options.scenario == Scenario::kTxn),
      names_(options.prefix, options.keys, Distribution::kUniform, 0),
      listener_(listener),
      watchers_(static_cast<std::size_t>(options.watchers)),
      created_(watchers_.size()),
      missing_(watchers_.size()) {
  for (std::size_t i = 0; i < watchers_.size(); ++i) {
    watchers_[i].key = (options.thread.first_watcher + i) % options.keys;
    watchers_[i].next = start;
  }
  const auto streams = static_cast<std::size_t>(options.watch_streams);
  for (std::size_t i = 0; i < streams; ++i) {
    auto stream = std::make_unique<Stream>();
    stream->owner = this;
    stream->channel = i % static_cast<std::size_t>(options.watch_connections);
    stream->first = watchers_.size() * i / streams;
    stream->end = watchers_.size() * (i + 1) / streams;
    streams_.push_back(std::move(stream));
  }
  for (std::size_t i = 0; i < static_cast<std::size_t>(options.watch_connections); ++i) {
    channels_.push_back(
        std::make_unique<Channel>(loop, options, options.thread.first_watch_connection + i,
                                  [this, i](const Status& status) { OnChannel(i, status); }));
  }
}

void Watchers::Start(std::function<void(const Status&)> created) {
  on_created_ = std::move(created);
  for (auto& channel : channels_) channel->Connect();
}

void Watchers::OnChannel(std::size_t channel, const Status& status) {
  if (!status.ok()) return;
  for (auto& stream : streams_) {
    if (stream->channel == channel && stream->call < 0) Open(*stream);
  }
}

void Watchers::Open(Stream& stream) {
  Channel& channel = *channels_[stream.channel];
  stream.call = channel.usable() ? channel.Watch(0, stream) : -1;
  if (stream.call < 0) return;
  if (std::exchange(stream.opened_before, true)) ++summary_.resumed;
  std::string message;
  const std::string range_end = single_keys_ ? std::string() : names_.range_end();
  for (std::size_t i = stream.first; i < stream.end; ++i) {
    WatchCreate create;
    create.key = single_keys_ ? names_.Name(watchers_[i].key) : names_.prefix();
    create.range_end = range_end;
    create.start_revision = watchers_[i].next;
    create.watch_id = static_cast<std::int64_t>(i) + 1;
    create.prev_kv = prev_kv_;
    EncodeWatchCreate(message, create);
    channel.Send(stream.call, message);
  }
}

void Watchers::OnReply(Stream& stream, std::string_view message) {
  if (stream.canceling) return;
  WatchReply reply;
  if (!ScanWatchReply(message, reply)) {
    ++summary_.wrong;
    return;
  }
  if (reply.canceled) {
    const auto refusal = client::AuthErrorOfWatch(reply.cancel_reason);
    if (refusal) return OnRefused(stream, *refusal);
  }
  if (reply.created) stream.refused_tokens = 0;
  const auto index = static_cast<std::size_t>(reply.watch_id - 1);
  if (index < stream.first || index >= stream.end) {
    ++(reply.canceled ? summary_.canceled : summary_.wrong);
    return;
  }
  if (reply.canceled) ++summary_.canceled;
  if (reply.created && !created_[index]) {
    created_[index] = true;
    if (--missing_ == 0 && on_created_) std::exchange(on_created_, nullptr)(OkStatus());
  }
  EventView event;
  for (bool found = NextEvent(reply.events, event); found;) {
    EventView next;
    found = NextEvent(reply.events, next);
    Check(index, event, found ? 0 : reply.revision);
    event = next;
  }
  if (!reply.events.empty()) ++summary_.wrong;
}

void Watchers::Check(std::uint64_t index, const EventView& event, Revision header) {
  Watcher& watcher = watchers_[index];
  ++summary_.events;
  const KeyValueView& kv = event.kv;
  if (kv.mod_revision <= watcher.last || kv.mod_revision < watcher.next) {
    ++summary_.repeats;
  } else if (single_keys_ && watcher.version > 0 && kv.version != watcher.version + 1) {
    ++summary_.gaps;
  }
  const bool belongs =
      single_keys_ ? kv.key == names_.Name(watcher.key) : kv.key.starts_with(names_.prefix());
  if (!belongs || (!event.is_delete && !Values::BelongsTo(kv.value, kv.key))) ++summary_.wrong;
  watcher.last = std::max(watcher.last, kv.mod_revision);
  watcher.next = std::max(watcher.next, header + 1);
  watcher.version = event.is_delete ? 0 : kv.version;
  listener_.OnWatchEvent(index, event, header);
}

void Watchers::OnRefused(Stream& stream, const Status& status) {
  Channel& channel = *channels_[stream.channel];
  if (++stream.refused_tokens < kRefusedTokensMax && channel.RenewToken(status)) {
    // A stream keeps the token that it was opened with. OnEnd opens another.
    stream.canceling = true;
    return channel.Cancel(stream.call);
  }
  ++summary_.canceled;
  if (on_created_) std::exchange(on_created_, nullptr)(Annotate(status, "cannot create a watch"));
}

void Watchers::OnEnd(Stream& stream, const Status& status) {
  stream.call = -1;
  stream.canceling = false;
  channels_[stream.channel]->RenewToken(status);
  // A lost connection reopens it when it stands again; this is for a server that ends the stream.
  loop_.RunAt(loop_.now() + kReopenAfter, [this, &stream] {
    if (stream.call < 0) Open(stream);
  });
}

}  // namespace coppice::loadgen
