#include "common/rpc/socket.h"

#include <algorithm>
#include <span>
#include <utility>
#include <vector>

#include "common/base/failpoint.h"
#include "common/base/free_memory.h"
#include "common/rpc/handshake_job.h"

namespace coppice::rpc {
namespace {

constexpr std::size_t kSendSize = 256U << 10;
constexpr int kSendsPerTurnMax = 2;
// Bytes that the kernel refused: beyond this a server stops reading, and the client's sends with
// it.
constexpr std::size_t kPendingMax = 16U << 10;
constexpr Micros kLinger = kSecond;
constexpr Micros kDeliveryCheck = 100 * kMillisecond;
// Bytes say little of the work that they bring: 2 KiB of indexed headers may stand for a megabyte.
constexpr std::size_t kBytesPerLook = 2U << 10;  // at the clock
// A burst of hundreds of ordinary requests stays one batch; input that goes on gets less.
constexpr Micros kInputPerTurn = 1500;
constexpr Micros kInputPerTurnBehind = 200;
// After such a delay, a system call that may save serving the input is worth its cost.
constexpr Micros kOverloadDelay = 100 * kMillisecond;
// A handshake has two or three steps, and more if its messages arrive in pieces.
constexpr int kStepsPerAdmission = 8;

// Shared by the connections of a thread: it holds bytes only for the length of a call.
std::string& ThreadOut() {
  static thread_local const std::unique_ptr<std::string> kOut = [] {
    auto out = std::make_unique<std::string>();
    out->reserve(kSendSize + (32U << 10));
    return out;
  }();
  return *kOut;
}

}  // namespace

Socket::Socket(io::Loop& loop, io::Stream stream, User& user, Side side)
    : loop_(loop), side_(side), stream_(std::move(stream)), user_(&user) {
  stream_.Attach(loop.context());
}

Socket::~Socket() = default;

void Socket::QueueHandshake(io::NewcomerWork& work, const io::Flow& flow) {
  if (stream_.in_handshake()) handshake_ = std::make_unique<Handshake>(Handshake{work, flow});
}

void Socket::Start() {
  WakeFlush();
  WaitReadable();
}

void Socket::WakeFlush() {
  if (user_ != nullptr) loop_.Wake(*this, io::Loop::Phase::kFlush);
}

void Socket::Close() {
  user_ = finished_user_ = nullptr;
  loop_.Forget(*this);
  stream_.Close();
  FreeMemory(pending_);
  pending_sent_ = 0;
}

void Socket::Leave() {
  if (!lingering_ || finished_user_ != nullptr) Close();
}

void Socket::Fail(std::string_view reason) {
  User* user = lingering_ ? finished_user_ : user_;
  const auto self = shared_from_this();
  Close();
  if (user != nullptr) user->OnClosed(reason);
}

void Socket::WaitReadable() {
  if (handshake_ != nullptr && handshake_->queued) return;
  if (user_ != nullptr) stream_.SetPriority(user_->priority());
  stream_.AwaitReadable(shared_from_this(), [](Socket& self) { self.OnReadable(); });
}

void Socket::ReadOn() {
  if (yielded_ || (user_ != nullptr && !user_->WantsBytes())) return;
  if (side_ == Side::kClient || pending_.size() - pending_sent_ < kPendingMax) WaitReadable();
}

void Socket::WaitWritable() {
  stream_.AwaitWritable(shared_from_this(), [](Socket& self) { self.OnWritable(); });
}

void Socket::OnReadable() {
  if (user_ == nullptr && !lingering_) return;
  if (handshake_ != nullptr) return QueueHandshakeStep();
  if (side_ == Side::kServer) failpoint::Pass("client.read");
  if (loop_.event_delay() >= kOverloadDelay && user_ != nullptr && stream_.PeerHasClosed()) {
    user_->OnAbandoned();
  }
  OnInput(stream_.Read());
}

void Socket::QueueHandshakeStep() {
  handshake_->queued = true;
  auto job = std::make_unique<HandshakeJob>(weak_from_this());
  if (handshake_->steps++ % kStepsPerAdmission != 0) {
    return handshake_->work.Continue(std::move(job));
  }
  handshake_->work.Add(handshake_->flow, std::move(job));
}

void Socket::EndHandshakeStep(io::Stream::HandshakeStep& step) {
  const io::Stream::Input input = stream_.EndHandshakeStep(step);
  handshake_->queued = false;
  if (!stream_.in_handshake()) handshake_.reset();
  OnInput(input);
}

void Socket::OnInput(const io::Stream::Input& input) {
  if (lingering_) return input.ended ? Fail("finished") : WaitReadable();
  if (input.opened) {
    user_->OnReady();
    WakeFlush();
  }
  behind_ = !Deliver(input);
  if (stopping_) WakeFlush();
  if (user_ == nullptr) return;
  if (input.refused) return FinishGracefully(stream_.end_reason());
  if (input.ended) return Fail(stream_.end_reason());
  if (input.held) WaitWritable();
  behind_ ? ReadInNextTurn() : ReadOn();
}

bool Socket::Deliver(const io::Stream::Input& input) {
  std::string_view left = input.bytes;
  const bool much = behind_ || left.size() > kBytesPerLook;
  // A stream that has ended is not read again.
  const bool sliced = side_ == Side::kServer && much && !input.ended;
  const Micros share = behind_ ? kInputPerTurnBehind : kInputPerTurn;
  const Time until = sliced ? loop_.Refresh() + share : kNever;
  while (user_ != nullptr && !stopping_ && !left.empty()) {
    const std::string_view piece =
        sliced && user_->TakesPieces() ? left.substr(0, kBytesPerLook) : left;
    left.remove_prefix(piece.size());
    stopping_ = !user_->OnBytes(piece);
    if (sliced && loop_.Refresh() >= until) {
      stream_.Unread(std::string(left));
      return false;
    }
  }
  return !(sliced && input.more);
}

void Socket::ReadInNextTurn() {
  yielded_ = true;
  loop_.Post([self = shared_from_this()] {
    self->yielded_ = false;
    self->ReadOn();
  });
}

void Socket::OnWritable() {
  if (lingering_) return EndSending();
  if (user_ == nullptr) return;
  if (!Flush() || user_ == nullptr) return;
  ReadOn();
}

void Socket::OnTurn(Time /*now*/) {
  if (user_ != nullptr) Flush();
}

bool Socket::SendPending() {
  const auto sent = stream_.Write(std::string_view(pending_).substr(pending_sent_));
  if (!sent.has_value()) {
    Fail(stream_.end_reason());
    return false;
  }
  pending_sent_ += *sent;
  written_ += *sent;
  if (*sent > 0) refused_since_ = loop_.now();
  if (pending_sent_ == pending_.size()) {
    FreeMemory(pending_);
    pending_sent_ = 0;
    refused_since_ = kNever;
  } else {
    WaitWritable();
  }
  return true;
}

// Keeps what the kernel refuses. Returns false if the connection has failed.
bool Socket::Send(std::string_view out, const Insertions& insertions) {
  std::vector<std::string_view> merged;
  std::span<const std::string_view> pieces(&out, 1);
  if (!insertions.empty()) pieces = merged = insertions.Merge(out);
  const auto sent = insertions.empty() ? stream_.Write(out) : stream_.WritePieces(pieces);
  if (!sent.has_value()) {
    Fail(stream_.end_reason());
    return false;
  }
  written_ += *sent;
  const std::size_t refused = out.size() + insertions.bytes() - *sent;
  if (refused == 0) return true;
  pending_.reserve(refused);
  std::size_t skipped = *sent;
  for (const std::string_view piece : pieces) {
    if (skipped < piece.size()) pending_.append(piece.substr(skipped));
    skipped -= std::min(skipped, piece.size());
  }
  refused_since_ = loop_.now();
  WaitWritable();
  return true;
}

bool Socket::Flush() {
  if (!pending_.empty() && !stream_.awaits_writable() && !SendPending()) return false;
  std::string& out = ThreadOut();
  for (int i = 0; pending_.empty(); ++i) {
    if (!stream_.Flush()) {
      WaitWritable();
      return true;
    }
    if (i == kSendsPerTurnMax) {
      // Others have their turn first.
      loop_.Post([self = shared_from_this()] { self->WakeFlush(); });
      return true;
    }
    out.clear();
    Insertions insertions;
    user_->Produce(out, kSendSize, stream_.filter() == nullptr ? &insertions : nullptr);
    if (user_ == nullptr) return false;
    if (out.empty()) break;
    if (!Send(out, insertions)) return false;
  }
  if (!pending_.empty()) {
    if (pending_sent_ > kSendSize) {
      pending_.erase(0, pending_sent_);
      pending_sent_ = 0;
    }
    // Replies go on being framed, so that what the kernel refused is what is counted.
    user_->Produce(pending_, pending_sent_ + kPendingMax, nullptr);
    return user_ != nullptr;
  }
  if (stopping_ || user_->Finished()) FinishGracefully("finished");
  return user_ != nullptr;
}

// Closing a socket with unread bytes would reset the connection and could take our last words with
// it; so the peer gets our FIN and a moment to close first.
void Socket::FinishGracefully(std::string_view reason) {
  finished_user_ = std::exchange(user_, nullptr);
  lingering_ = true;
  FreeMemory(pending_);
  EndSending();
  WaitReadable();
  AwaitDelivery(reason);
}

void Socket::AwaitDelivery(std::string_view reason) {
  if (finished_user_ == nullptr) return;
  if (finished_user_->AwaitsDelivery()) {
    loop_.RunAt(loop_.now() + kDeliveryCheck, [weak = weak_from_this()] {
      if (const auto self = weak.lock(); self != nullptr) self->AwaitDelivery("finished");
    });
    return;
  }
  loop_.RunAt(loop_.now() + kLinger, [weak = weak_from_this()] {
    if (const auto self = weak.lock(); self != nullptr) self->Close();
  });
  std::exchange(finished_user_, nullptr)->OnClosed(reason);
}

void Socket::EndSending() {
  if (!stream_.Finish()) WaitWritable();
}

}  // namespace coppice::rpc
