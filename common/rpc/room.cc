// What a ServerCall counts against what its client may hold, and what it does when that is used up.

#include <algorithm>
#include <utility>

#include "common/rpc/call.h"
#include "common/rpc/session.h"

namespace coppice::rpc {
namespace {

// More than the message and its prefix: a client may pad, and the initial window may shrink.
constexpr std::size_t kWindowSlack = (4U << 10) + kStreamWindow;
// Room may be kept for a value alone: its answer has a header too.
constexpr std::size_t kAnswerSlack = 256;

}  // namespace

bool ServerCall::unary() const {
  return method_ != nullptr && !method_->client_streams && !method_->server_streams;
}

[[gnu::always_inline]] inline void ServerCall::SetRequestCounts(const Counted& now) {
  const std::size_t before = counted_.open + counted_.sent + counted_.request;
  counted_.request = now.request;
  session_->open_ += now.open - std::exchange(counted_.open, now.open);
  session_->sent_ += now.sent - std::exchange(counted_.sent, now.sent);
  session_->arriving_ += now.arriving - std::exchange(counted_.arriving, now.arriving);
  session_->account_->Change(before, now.open + now.sent + now.request);
}

[[gnu::always_inline]] inline void ServerCall::SetReplyCounts(const Counted& now) {
  const std::size_t before = counted_.reply - counted_.shared;
  counted_.reply = now.reply;
  session_->unsent_ += now.unsent - std::exchange(counted_.unsent, now.unsent);
  session_->unsent_large_ +=
      now.unsent_large - std::exchange(counted_.unsent_large, now.unsent_large);
  session_->queued_ += now.queued - std::exchange(counted_.queued, now.queued);
  session_->shared_ += now.shared - std::exchange(counted_.shared, now.shared);
  session_->account_->Change(before, now.reply - now.shared);
}

void ServerCall::CountRequest() {
  const std::size_t body = admitted_
                               ? std::max<std::size_t>(reader_.message_size(), reader_.buffered())
                               : reader_.buffered();
  // The handler of a long call keeps its own copy of the token.
  const std::size_t head = text_.size() + (method_ == nullptr ? 0 : metadata_.token.size());
  const std::size_t sent = head + body + plain_bytes_ + backlog_;
  SetRequestCounts({.open = kCallBytes,
                    .sent = working_ ? 0 : sent,
                    .request = working_ ? sent : 0,
                    .arriving = admitted_ && !half_closed_ && !finished_ ? body : 0});
}

void ServerCall::CountReply() {
  const std::size_t unsent = std::max(out_.size(), room_);
  // A call that waits for memory holds none, and must not hold back its connection's small calls.
  const bool waits = reservation_ != nullptr && reservation_->waiting();
  // nghttp2 has a copy of the trailers that are on their way.
  SetReplyCounts({.reply = (waits ? 0 : unsent) + 2 * trailers_.size(),
                  .unsent = unsent,
                  .unsent_large = unsent > kLargeAnswer && unary() ? unsent : 0,
                  .shared = out_.shared_bytes(),
                  .queued = out_.size()});
}

void ServerCall::Count() {
  CountRequest();
  CountReply();
}

void ServerCall::Uncount() {
  StopWaiting();
  SetRequestCounts({});
  if (counted_.reply + counted_.unsent > 0) SetReplyCounts({});
  reservation_.reset();
  room_ = 0;
}

Charge ServerCall::Hold(std::size_t bytes) {
  return session_ == nullptr ? Charge() : Charge(session_->account(), bytes);
}

bool ServerCall::Postpone(std::size_t bytes, bool shared) {
  const bool streams = !plain_ && (method_->client_streams || method_->server_streams);
  if (!writable() || !half_closed_ || streams) return false;
  if (!plain_) bytes = std::min(bytes, io::Reservation::kWholeBytesMax);
  const bool kept = room_ > 0 && bytes <= room_ + kAnswerSlack;
  if (kept || (session_->HasRoom(*this, bytes) && session_->MayAnswer(*this, bytes))) {
    room_ = bytes;
    // A PlainCall reserves for itself.
    const bool waits = !plain_ && bytes > io::Reservation::kExemptBytes && !Reserve(bytes, shared);
    Count();
    return waits;
  }
  reservation_.reset();
  AwaitRoom(Want::kTurn, bytes);
  return true;
}

// A shared answer takes no more memory, but a reader that stops keeps it from being freed.
bool ServerCall::Reserve(std::size_t bytes, bool shared) {
  if (reservation_ == nullptr) {
    reservation_ = std::make_unique<io::Reservation>(core().loop, core().options.memory, origin());
    if (!shared && !reservation_->Acquire(bytes, [this] { Dispatch(); })) return false;
  }
  reservation_->TryResize(shared ? 0 : bytes);
  reservation_->EvictIfStalled(
      [this]() -> std::optional<std::uint64_t> {
        if (out_.size() == 0 && !finished_ && want_ != Want::kDrained) return std::nullopt;
        // A paced answer needs only this buffer, and as much again at its source.
        reservation_->Shrink(std::max(out_.size(), kHighWater) + kHighWater);
        return delivered_bytes();
      },
      [this](const Status& status) { Evict(status); });
  return true;
}

std::uint64_t ServerCall::delivered_bytes() const {
  return session_->delivered_bytes();
}

std::size_t ServerCall::unsent_bytes() const {
  if (!writable() || out_.size() >= kHighWater || session_->MaySend(*this)) return out_.size();
  session_->AwaitDrained(id_);
  return kHighWater;
}

void ServerCall::AwaitRoom(Want want, std::size_t room) {
  StopWaiting();
  want_ = want;
  room_wanted_ = room;
  if (queued()) {
    working_ = false;
    room_ = 0;
  }
  Count();
  session_->Wait(*this);
}

void ServerCall::StopWaiting() {
  if (want_ == Want::kNothing) return;
  session_->Forget(*this);
  if (!admitted_) EndUpload();
  want_ = Want::kNothing;
}

void ServerCall::AwaitDrained() {
  if (want_ == Want::kNothing) AwaitRoom(Want::kDrained, 0);
}

void ServerCall::TakeTurn() {
  const Want want = want_;
  if (want == Want::kWindow) admitted_ = true;
  StopWaiting();
  if (want == Want::kDrained) return Drained();
  working_ = true;
  if (want == Want::kTurn) {
    room_ = room_wanted_;
    Count();
    return Dispatch();
  }
  OpenWindow();
}

bool ServerCall::StartUpload() {
  if (upload_ == nullptr) {
    const std::size_t bytes =
        reader_.compressed() ? core().options.message_bytes_max : room_wanted_;
    upload_ = std::make_unique<Upload>(core(), origin(), bytes, session_->uploads());
    upload_->Start([this] { session_->WakeFlush(); },
                   [this](const Status& status) { Evict(status); });
  }
  return upload_->admitted();
}

void ServerCall::OpenWindow() {
  // The time to send the request starts now.
  looked_at_ = core().loop.now();
  core().open_calls.Remove(*this);
  core().open_calls.PushBack(*this);
  if (plain_) {
    SetReading(true);
  } else {
    reader_.Reserve(core().buffers);
    Count();
    session_->windows().OnAdmitted(reader_.message_size() - reader_.buffered());
  }
  const std::size_t window =
      (plain_ ? kStreamWindow : reader_.message_size() + kPrefixSize) + kWindowSlack;
  nghttp2_session_set_local_window_size(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_,
                                        static_cast<std::int32_t>(window));
  session_->WakeFlush();
}

void ServerCall::EndIfHanging(Time now) {
  looked_at_ = now;
  if (method_ == nullptr && !finished_) return session_->EndForHeaders();
  const bool streams = method_ != nullptr && method_->client_streams && !plain_;
  const bool sends =
      !finished_ && !queued() && reading_ && (streams ? reader_.partial() : !half_closed_);
  if (sends && upload_ != nullptr && now - upload_->advanced_at() < core().options.patience) return;
  const bool behind_uploads = awaits_upload() && session_->HasUploads();
  if (behind_uploads || (!finished_ && !queued() && !sends)) {  // or with its handler
    progress_ = kNoProgress;
    return;
  }
  // A client that waits for its turn is to take the answers it has meanwhile.
  const std::uint64_t progress = queued()    ? session_->bytes_moved()
                                 : finished_ ? out_.size()
                                             : reader_.buffered();
  const bool unary = sends && !streams;
  if (std::exchange(progress_, progress) != progress && !unary) return;
  if (finished_) {
    nghttp2_submit_rst_stream(session_->raw(), NGHTTP2_FLAG_NONE, stream_id_, NGHTTP2_CANCEL);
    return session_->WakeFlush();
  }
  if (queued()) {
    Fail(StatusCode::kResourceExhausted, kTooMuch);
  } else {
    Fail(StatusCode::kDeadlineExceeded,
         "the request did not arrive whole in time: send it faster, or less in one request");
  }
  NotifyDone();
}

}  // namespace coppice::rpc
