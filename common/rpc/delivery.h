#pragma once

#include <cstddef>

#include "common/base/time.h"

namespace coppice::rpc {

// Delivery decides how long a finished connection stays open for its last responses. Megabytes of
// them can still be in socket buffers, and any byte that the client sends to a closed socket causes
// a reset, which discards them (RFC 9112, section 9.6).
//
// An HTTP/2 client sends window updates while it reads, also from the buffers of a TCP proxy, which
// has acknowledged everything. So after large output, only the client's close proves delivery.
// Other connections do not wait for that, because an idle client may never close. Pure.
class Delivery {
 public:
  // `bytes` of HTTP/2 output were produced in one piece.
  void Produced(Time now, std::size_t bytes) {
    if (bytes >= kLargeBytes) large_until_ = now + kLargeFor;
  }

  // Called repeatedly once the connection has finished. Returns false when it may be closed, at
  // the latest after `patience` without an acknowledged byte.
  bool Pending(Time now, std::size_t unacknowledged, bool http2, Micros patience) {
    if (!begun()) {
      const bool backlog = unacknowledged >= kLargeBytes;
      awaits_close_ = http2 && (backlog || now < large_until_);
      if (!awaits_close_ && unacknowledged <= kFarewellBytes) return false;
    }
    if (!begun() || unacknowledged < unacknowledged_) progress_at_ = now;
    unacknowledged_ = unacknowledged;
    return (awaits_close_ || unacknowledged > 0) && now - progress_at_ < patience;
  }
  bool begun() const { return progress_at_ != kNever; }

 private:
  static constexpr std::size_t kLargeBytes = 16U << 10;
  static constexpr Micros kLargeFor = 10 * kSecond;
  static constexpr std::size_t kFarewellBytes = 256;  // GOAWAY, PING, close_notify and FIN

  Time large_until_ = 0;
  Time progress_at_ = kNever;
  std::size_t unacknowledged_ = 0;
  bool awaits_close_ = false;
};

}  // namespace coppice::rpc
