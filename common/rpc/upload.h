#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <utility>

#include "common/io/reservation.h"
#include "common/rpc/server_core.h"

namespace coppice::rpc {

// UploadTotals sums up the uploads of one connection.
struct UploadTotals {
  std::size_t reserved_bytes = 0;    // by those that are admitted
  std::uint64_t received_bytes = 0;  // of any request; the connection counts them
};

// Upload is a large request's share of the budget's receiving pool, or its place in the queue for
// one. Until it is admitted, its owner leaves the rest of the request at the client. Callbacks
// never run from within a method, and may destroy it. Thread: the loop's.
class Upload {
 public:
  static constexpr std::size_t kExemptBytes = 16U << 10;  // requests up to this need none

  // `totals` outlives the upload.
  Upload(ServerCore& core, const io::Origin& client, std::size_t request_bytes,
         UploadTotals& totals)
      : loop_(core.loop),
        reservation_(core.loop, core.options.memory, client, Budget::Pool::kReceiving),
        totals_(totals),
        bytes_(kCopies * request_bytes) {}
  ~Upload() {
    if (admitted_) totals_.reserved_bytes -= bytes_;
  }
  Upload(const Upload&) = delete;
  Upload& operator=(const Upload&) = delete;

  // Called once. If the upload is not admitted at once, `on_admitted` follows. `on_stalled` runs if
  // the client then stops sending while other uploads wait.
  void Start(std::function<void()> on_admitted, std::function<void(const Status&)> on_stalled) {
    auto granted = [this, next = std::move(on_admitted)] {
      Admit();
      next();
    };
    if (reservation_.Acquire(bytes_, std::move(granted))) Admit();
    // Progress is the connection's, because other requests may be ahead of this one on the wire.
    reservation_.EvictIfStalled(
        [this] {
          return admitted_ && !arrived_ ? std::optional(totals_.received_bytes) : std::nullopt;
        },
        std::move(on_stalled));
  }
  bool admitted() const { return admitted_; }
  void OnReceived(std::size_t bytes) {
    step_bytes_ += bytes;
    if (step_bytes_ >= kStepBytes) Advance();
  }
  // When the time limit for sending last restarted: at admission, and then every kStepBytes.
  Time advanced_at() const { return advanced_at_; }
  void OnArrived() { arrived_ = true; }  // the whole request

 private:
  // The call, the edge, the command or the proxy, and the log or the link each have one.
  static constexpr std::size_t kCopies = 4;
  static constexpr std::size_t kStepBytes = 128U << 10;

  void Admit() {
    admitted_ = true;
    totals_.reserved_bytes += bytes_;
    Advance();
  }
  void Advance() {
    step_bytes_ = 0;
    advanced_at_ = loop_.now();
  }

  io::Loop& loop_;
  io::Reservation reservation_;
  UploadTotals& totals_;
  const std::size_t bytes_;
  std::size_t step_bytes_ = 0;
  Time advanced_at_ = 0;
  bool admitted_ = false;
  bool arrived_ = false;
};

}  // namespace coppice::rpc
