#include "loadgen/generator/fleet/publisher.h"

#include <algorithm>
#include <string>

#include "loadgen/generator/wire.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kPublisherTimeout = 10 * kSecond;
constexpr Micros kPublisherRetryAfter = 100 * kMillisecond;
// Higher tags belong to reads.
constexpr std::uint64_t kPendingPutTag = 0;
constexpr std::uint64_t kPeriodicPutTag = 1;
constexpr std::uint64_t kNotePutTag = 2;

// Counts from the first group of this process.
std::size_t GroupIndex(const Options& options, std::size_t agent) {
  return agent / options.group_size - options.first_agent / options.group_size;
}

}  // namespace

Publisher::Publisher(Fleet& fleet)
    : fleet_(fleet),
      writes_(fleet.options.first_agent == 0),
      options_(fleet.options),
      channel_(fleet.loop, options_, 0,
               [this](const Status& status) {
                 if (!status.ok()) fleet_.CountError(status);
               }),
      unwritten_(writes_ ? options_.keys : 0),
      notes_(GroupIndex(options_, options_.first_agent + options_.agents - 1) + 1) {
  options_.timeout = kPublisherTimeout;
  channel_.Connect();
}

void Publisher::PublishNow() {
  if (writes_ && unwritten_ == 0) unwritten_ = 1;
}

void Publisher::PublishToGroups() {
  if (groups_unwritten_ == 0) groups_unwritten_ = notes_.size();
}

Revision Publisher::NoteOf(std::size_t agent) const {
  return notes_[GroupIndex(options_, agent)];
}

void Publisher::ReadLatest() {
  read_ = std::max(read_, kNotePutTag) + 1;
  latest_.reset();
}

void Publisher::Tick() {
  const Time now = fleet_.loop.now();
  if (busy_ || now < retry_at_ || !channel_.usable()) return;
  if (unwritten_ > 0) {
    return Put(kPendingPutTag, ConfigPrefix(options_) + std::to_string(unwritten_ - 1));
  }
  if (groups_unwritten_ > 0) {
    const std::size_t agent = options_.first_agent + (groups_unwritten_ - 1) * options_.group_size;
    return Put(kNotePutTag, GroupPrefix(options_, agent) + "note");
  }
  if (!latest_) {
    std::string request;
    EncodeGet(request, ConfigPrefix(options_) + "0", /*serializable=*/false);
    busy_ = channel_.Get({.named = true}, request, read_, *this);
  } else if (writes_ && fleet_.measuring && options_.rate > 0 && now >= next_put_) {
    next_put_ = now + static_cast<Micros>(std::min(1e6 / options_.rate, 1e15));
    Put(kPeriodicPutTag, ConfigPrefix(options_) + "0");
  }
}

void Publisher::Put(std::uint64_t tag, const std::string& key) {
  std::string request;
  EncodePut(request, key, StampedValue(options_, fleet_.clock.UnixMicros()));
  busy_ = channel_.Put(request, tag, *this);
}

void Publisher::OnMessage(std::uint64_t tag, std::string_view message) {
  if (tag == kNotePutTag && !ScanPutReply(message, notes_[groups_unwritten_ - 1])) {
    ++fleet_.result.watch.wrong;
  }
  if (tag <= kNotePutTag) return;
  RangeReply reply;
  if (!ScanRangeReply(message, reply)) ++fleet_.result.watch.wrong;
  replied_ = reply.kv.mod_revision;
}

void Publisher::OnFinish(std::uint64_t tag, const Status& status) {
  busy_ = false;
  if (!status.ok()) {
    fleet_.CountError(status);
    channel_.RenewToken(status);
    next_put_ = retry_at_ = fleet_.loop.now() + kPublisherRetryAfter;
  } else if (tag == kPendingPutTag || tag == kNotePutTag) {
    --(tag == kNotePutTag ? groups_unwritten_ : unwritten_);
    Tick();
  } else if (tag == read_) {
    latest_ = replied_;
  }
}

}  // namespace coppice::loadgen
