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

}  // namespace

Publisher::Publisher(Fleet& fleet)
    : fleet_(fleet),
      writes_(fleet.options.first_agent == 0),
      options_(fleet.options),
      channel_(fleet.loop, options_, 0,
               [this](const Status& status) {
                 if (!status.ok()) fleet_.CountError(status);
               }),
      unwritten_(writes_ ? options_.keys : 0) {
  options_.timeout = kPublisherTimeout;
  channel_.Connect();
}

void Publisher::PublishNow() {
  if (writes_ && !pending()) unwritten_ = 1;
}

void Publisher::ReadLatest() {
  read_ = std::max(read_, kPeriodicPutTag) + 1;
  latest_.reset();
}

void Publisher::Tick() {
  const Time now = fleet_.loop.now();
  if (busy_ || now < retry_at_ || !channel_.usable()) return;
  if (pending()) return Put(kPendingPutTag);
  if (!latest_) {
    std::string request;
    EncodeGet(request, ConfigPrefix(options_) + "0", /*serializable=*/false);
    busy_ = channel_.Get({.named = true}, request, read_, *this);
  } else if (writes_ && fleet_.measuring && options_.rate > 0 && now >= next_put_) {
    next_put_ = now + static_cast<Micros>(std::min(1e6 / options_.rate, 1e15));
    Put(kPeriodicPutTag);
  }
}

void Publisher::Put(std::uint64_t tag) {
  std::string request;
  EncodePut(request, ConfigPrefix(options_) + std::to_string(pending() ? unwritten_ - 1 : 0),
            StampedValue(options_, fleet_.clock.UnixMicros()));
  busy_ = channel_.Put(request, tag, *this);
}

void Publisher::OnMessage(std::uint64_t tag, std::string_view message) {
  if (tag <= kPeriodicPutTag) return;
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
  } else if (tag == kPendingPutTag) {
    --unwritten_;
    Tick();
  } else if (tag == read_) {
    latest_ = replied_;
  }
}

}  // namespace coppice::loadgen
