#include "common/rpc/connection.h"

#include <algorithm>

#include "common/base/free_memory.h"
#include "common/base/log.h"
#include "common/base/rng.h"
#include "common/io/revocable.h"
#include "common/rpc/connection_census.h"

namespace coppice::rpc {
namespace {

constexpr std::string_view kHttp2Start = "PRI";  // of the preface; no HTTP/1.1 method begins so
constexpr char kTlsHandshake = 0x16;
constexpr Micros kFirstBytesWithin = 20 * kSecond;
constexpr Micros kHttp1Idle = 120 * kSecond;
constexpr Micros kEndWithin = 2 * kSecond;
constexpr Micros kSayRefusedEvery = 10 * kSecond;
// Of an idle connection: nghttp2's session and ours, the socket.
constexpr std::size_t kConnectionBytes = 28U << 10;
constexpr std::size_t kOutputMin = 16U << 10;  // produced even if the kernel has no room
constexpr std::size_t kKeepAliveInputMax = 1U << 10;

}  // namespace

ServerConnection::ServerConnection(ServerCore& core, Owner& owner, io::Stream stream, int listener,
                                   const io::Origin& origin)
    : core_(core),
      owner_(owner),
      listener_(listener),
      origin_(origin),
      socket_(std::make_shared<Socket>(core.loop, std::move(stream), *this, Socket::Side::kServer)),
      account_(std::make_shared<Account>(core.share)),
      last_received_(core.loop.now()) {
  Count();
  const Micros age = core_.options.connection.age_max;
  if (age == 0) return;
  core_.options.census->Add(origin_);
  Rng jitter(static_cast<std::uint64_t>(core_.loop.now()), Mix64(origin_.low) + origin_.port);
  age_timer_ = core_.loop.RunAt(core_.loop.now() + age + jitter.Between(-age / 10, age / 10),
                                [this] { OnAged(); });
}

ServerConnection::~ServerConnection() {
  if (age_timer_ != 0) core_.loop.Cancel(age_timer_);
  if (core_.options.connection.age_max != 0) core_.options.census->Remove(origin_, retired_);
  session_.reset();
  socket_->Leave();
  core_.share->Change(counted_, 0);
}

void ServerConnection::Start() {
  if (io::NewcomerWork* const handshakes = core_.options.handshakes) {
    // Addresses take turns. A connection has only one handshake.
    socket_->QueueHandshake(*handshakes, {io::FlowOf(origin_)[0]});
  }
  socket_->Start();
}

// What the next input holds is unknown until it is read, so the last one stands for it.
io::Priority ServerConnection::priority() const {
  if (core_.options.urgent) return io::Priority::kKeepAlive;
  if (session_ != nullptr) {
    return session_->keeps_alive() && !busy_ ? io::Priority::kKeepAlive : io::Priority::kClient;
  }
  const bool begun =
      http1_ != nullptr || socket_->began_handshake() || (encrypted() && socket_->stream().ready());
  return begun ? io::Priority::kClient : io::Priority::kNewcomer;
}

bool ServerConnection::ReceiveHttp2(std::string_view bytes) {
  if (abandoned_) session_->Abandon();
  const std::int32_t before = session_->last_stream();
  const bool more = session_->Receive(bytes);
  busy_ = session_->last_stream() != before || bytes.size() > kKeepAliveInputMax;
  return more;
}

// The session's calls count themselves, in the account. This stays out of it: with TLS it can
// exceed what a connection may hold under a full budget, and no call would ever start.
void ServerConnection::Count() {
  const std::size_t page = http1_ == nullptr ? 0 : http1_->held_bytes();
  const std::size_t now =
      kConnectionBytes + socket_->held_bytes() + first_bytes_.size() + http1_out_.size() + page;
  if (now != counted_) core_.share->Change(std::exchange(counted_, now), now);
}

bool ServerConnection::OnBytes(std::string_view bytes) {
  last_received_ = core_.loop.wake_time();
  if (session_ != nullptr) return ReceiveHttp2(bytes);
  if (http1_ == nullptr) {
    first_bytes_.append(bytes);
    if (!ChooseProtocol()) return false;
    bytes = first_bytes_;
  }
  bool more = true;
  if (session_ != nullptr) more = ReceiveHttp2(bytes);
  if (http1_ != nullptr) {
    if (http1_->unread_bytes() == 0) page_asked_ = last_received_;
    more = http1_->Receive(bytes, http1_out_) && (!draining_ || http1_->busy());
    Count();
    socket_->WakeFlush();
  }
  if (session_ != nullptr || http1_ != nullptr) FreeMemory(first_bytes_);
  return more;
}

// Returns false if it is none that is spoken here.
bool ServerConnection::ChooseProtocol() {
  if (first_bytes_.front() == kTlsHandshake) {
    COPPICE_LOG(kWarn, "rpc: a client speaks TLS to an address without it; connection closed");
    return false;
  }
  const std::size_t known = std::min(first_bytes_.size(), kHttp2Start.size());
  if (std::string_view(first_bytes_).substr(0, known) != kHttp2Start.substr(0, known)) {
    http1_ = std::make_unique<Http1Session>(core_, *this);
  } else if (known == kHttp2Start.size()) {
    session_ = std::make_unique<ServerSession>(core_, *this, listener_, account_);
    if (draining_) session_->Drain();
  }
  return true;
}

void ServerConnection::Produce(std::string& out, std::size_t size_max, Insertions* insertions) {
  if (session_ != nullptr) {
    // What the kernel refuses is copied, even if thousands of connections share it.
    if (session_->queued_bytes() > kOutputMin && size_max > kOutputMin) {
      size_max = std::clamp(socket_->stream().send_room(), kOutputMin, size_max);
    }
    const std::uint64_t before = session_->bytes_moved();
    session_->Produce(out, size_max, insertions);
    delivery_.Produced(core_.loop.now(), session_->bytes_moved() - before);
  } else if (http1_ != nullptr) {
    out.append(http1_out_);
    FreeMemory(http1_out_);
    const bool busy = http1_->busy();
    http1_->Produce(out, size_max);
    // What the client sent meanwhile.
    if (busy && !http1_->busy() && http1_->unread_bytes() > 0) {
      page_asked_ = core_.loop.now();
      OnBytes({});
    }
    socket_->ReadOn();
  }
  Count();
}

bool ServerConnection::Finished() {
  if (session_ != nullptr) return session_->finished();
  const bool ending = draining_ || (http1_ != nullptr && http1_->closing());
  return ending && http1_out_.empty() && (http1_ == nullptr || !http1_->busy());
}

// A connection that ends for an error is not kept.
bool ServerConnection::AwaitsDelivery() {
  const io::Stream& stream = socket_->stream();
  if (!delivery_.begun() && (stream.refuses() || !Finished())) return false;
  if (session_ != nullptr && session_->idle_since() == kNever) return false;
  return delivery_.Pending(core_.loop.now(), stream.unacknowledged_bytes(), session_ != nullptr,
                           2 * core_.options.patience);
}

void ServerConnection::OnClosed(std::string_view reason) {
  // The other end is told too, but who runs it may ask here.
  if (socket_->stream().refuses() && core_.loop.now() >= core_.say_refused_at) {
    core_.say_refused_at = core_.loop.now() + kSayRefusedEvery;
    COPPICE_LOG(kWarn, "rpc: connection of {} closed: it {}", origin_.ToString(), reason);
  }
  owner_.OnGone(*this);
}

void ServerConnection::Drain() {
  draining_ = true;
  if (session_ != nullptr) session_->Drain();
  if (http1_ != nullptr) http1_->Drain();
  socket_->WakeFlush();
}

void ServerConnection::OnAged() {
  age_timer_ = 0;
  const ConnectionOptions& options = core_.options.connection;
  Micros next = options.age_max / 10;
  if (core_.options.healthy()) {
    if (!retired_) {
      if (Retire()) next = options.age_grace;
    } else if (session_ != nullptr) {
      return session_->ShutDownCalls();
    } else {
      http1_->Drain();  // repeatedly, as an idle connection may still begin one stream
    }
  }
  if (next != 0) age_timer_ = core_.loop.RunAt(core_.loop.now() + next, [this] { OnAged(); });
}

bool ServerConnection::Retire() {
  if (session_ == nullptr && http1_ == nullptr) return false;
  const bool may_fail_calls = core_.options.connection.age_grace != 0;
  if (session_ != nullptr && !session_->tolerates_goaway() && !may_fail_calls) return false;
  const bool lingers = session_ != nullptr && !session_->announced_goaway() &&
                       core_.options.connection.age_grace == 0 && session_->HasLongCall();
  // A client that begins no calls has no load to move, and would only gain a connection.
  if (lingers && std::exchange(stream_seen_, session_->last_stream()) >= session_->last_stream()) {
    return false;
  }
  if (!core_.options.census->Retire(origin_, lingers)) return false;
  retired_ = true;
  if (http1_ != nullptr) http1_->CloseAfterNextResponse();
  if (session_ != nullptr && !session_->announced_goaway()) session_->AskToReconnect();
  return true;
}

void ServerConnection::End() {
  Drain();
  Drain();  // the announcement, and the end itself
  ends_at_ = std::min(ends_at_, core_.loop.now() + kEndWithin);
}

Time ServerConnection::idle_since() const {
  if (ends_at_ != kNever) return kNever;
  if (session_ != nullptr) return session_->idle_since();
  return http1_ != nullptr && (http1_->busy() || http1_->awaits_memory()) ? kNever : last_received_;
}

bool ServerConnection::TakesTooLong(Time now) const {
  // The kernel has taken no byte more for it: its client reads nothing at all.
  if (now - socket_->refused_since() >= 2 * core_.options.patience || now >= ends_at_) return true;
  if (session_ != nullptr) return false;
  if (http1_ == nullptr) return now - last_received_ >= kFirstBytesWithin;
  if (http1_->busy() || http1_->awaits_memory() || socket_->unsent_bytes() > 0) return false;
  if (http1_->unread_bytes() > 0) {
    return now - std::max(page_asked_, http1_->advanced_at()) >= kFirstBytesWithin;
  }
  return now - last_received_ >= kHttp1Idle;
}

void ServerConnection::Tick(Time now) {
  if (io::IsRevoked(socket_->stream().filter())) return owner_.OnGone(*this);
  if (delivery_.begun() && now < ends_at_) return;  // it can no longer be pinged
  if (http1_ != nullptr) http1_->Tick(now);
  // The socket is not read while it has a backlog, so the answer to a ping may be waiting unseen.
  if (session_ != nullptr && socket_->refused_since() != kNever) {
    session_->NoteAlive(socket_->refused_since());
  }
  const bool alive = !TakesTooLong(now) && (session_ == nullptr || session_->Tick(now));
  if (!alive) owner_.OnGone(*this);
}

}  // namespace coppice::rpc
