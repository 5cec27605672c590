#include "common/io/transport/asio_connection.h"

#include <fmt/format.h>
#include <sys/random.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <utility>

#include "common/base/check.h"
#include "common/base/free_memory.h"
#include "common/base/log.h"
#include "common/io/transport/handshake_failures.h"
#include "common/io/transport/peer_gate.h"
#include "common/io/transport/peer_secret.h"

namespace coppice::io {
namespace {

constexpr std::size_t kReadBytes = 256U << 10;  // at most per readiness, so that loops stay fair
constexpr std::size_t kFullBytes = 256U << 10;
constexpr std::size_t kReadInPlaceMin = 16U << 10;  // missing bytes of a packet
constexpr std::size_t kHelloBytesMax = 1024;
constexpr Micros kLogRefusalEvery = 30 * kSecond;
constexpr char kTlsFirstByte = 0x16;  // A first Hello begins with its length, which is never this.
constexpr std::string_view kTlsRecordStart = "\x16\x03";

std::atomic<std::uint64_t> g_last_id{0};
std::atomic<Time> g_log_refusal_at{0};

std::uint64_t RandomNonce() {
  std::uint64_t nonce = 0;
  COPPICE_CHECK(getrandom(&nonce, sizeof nonce, 0) == sizeof nonce);
  return nonce | 1;
}

Hello CurrentHello(const TransportOptions& options) {
  Hello hello = options.hello;
  if (options.replaced_cluster) hello.replaced_cluster = options.replaced_cluster();
  if (options.gate != nullptr) hello.auth_enabled = options.gate->auth_enabled();
  return hello;
}

}  // namespace

AsioConnection::AsioConnection(Loop& loop, Stream stream, const TransportOptions& options,
                               Events events)
    : loop_(loop),
      stream_(std::move(stream)),
      options_(options),
      events_(std::move(events)),
      id_(++g_last_id) {
  stream_.Attach(loop.context());
  stream_.SetPriority(Priority::kKeepAlive);  // until it is open: it may be a stranger's
  stream_.NoticeLoss();
}

AsioConnection::~AsioConnection() {
  loop_.Forget(*this);
}

void AsioConnection::BeginAsDialer(ConnectionClass connection_class) {
  dialed_ = PeerName();
  SendHello(connection_class, {});
  AwaitRead();
}

void AsioConnection::BeginAsAcceptor() {
  acceptor_ = true;
  remote_host_ = stream_.remote().host;
  if (options_.filter != nullptr && options_.accepts_plain) return AwaitFirstByte();
  AwaitRead();
}

void AsioConnection::AwaitFirstByte() {
  stream_.AwaitReadable(shared_from_this(), [](AsioConnection& self) {
    const std::optional<std::string> first = self.stream_.PeekByte();
    if (first && first->empty()) return self.AwaitFirstByte();
    if (first && first->front() == kTlsFirstByte) self.stream_.SetFilter(self.options_.filter({}));
    self.ReadSome();
  });
}

void AsioConnection::BeginAdopted(const Hello& peer) {
  peer_ = peer;
  acceptor_ = true;
  state_ = State::kReady;
}

void AsioConnection::Start(ConnectionHandler& handler, bool aligned) {
  COPPICE_CHECK(state_ == State::kReady);
  state_ = State::kOpen;
  stream_.SetPriority(Priority::kPeer);
  handler_ = &handler;
  liveness_.emplace(options_.liveness_tick, loop_.now(), aligned ? 0 : loop_.now());
  AwaitTick();
  handler.OnOpen(*this);
  // The stream may hold what the kernel refused on its last loop.
  loop_.Wake(*this, Loop::Phase::kFlush);
  AwaitRead();
}

Stream AsioConnection::Release() {
  if (state_ == State::kReady) Flush();
  if (state_ != State::kReady) return {};  // it ended right behind its Hello
  if (unsent_bytes() > 0) {
    End(MakeStatus(StatusCode::kUnavailable, "the peer does not take our Hello"));
    return {};
  }
  state_ = State::kClosed;
  Stream stream = stream_.Detach();
  stream.Unread(in_.substr(0, std::exchange(in_size_, 0)));
  return stream;
}

std::string AsioConnection::PeerName() const {
  if (!dialed_.empty()) return dialed_;  // A reset connection has no remote address.
  const auto endpoint = stream_.remote();
  return endpoint.port == 0 ? std::string("a peer")
                            : fmt::format("{}:{}", endpoint.host, endpoint.port);
}

Micros AsioConnection::round_trip() {
  return stream_.round_trip();
}

std::string AsioConnection::local_host() const {
  const auto endpoint = stream_.local();
  return endpoint.port == 0 ? std::string() : endpoint.host;
}

void AsioConnection::SendHello(ConnectionClass connection_class, std::string proof) {
  Hello hello = CurrentHello(options_);
  if (nonce_ == 0) nonce_ = RandomNonce();
  hello.nonce = nonce_;
  if (!options_.peer_secret.empty()) hello.features |= kFeatureSecret;
  hello.connection_class = connection_class;
  hello.proof = std::move(proof);
  SendHello(hello);
}

void AsioConnection::SendHello(const Hello& hello) {
  std::string bytes;
  PutHello(bytes, hello);
  Send({.stream = {}, .payload = bytes});
}

std::string& AsioConnection::BeginFrame(const Frame& frame, std::size_t payload_size) {
  NoteSent();
  return writer_.BeginFrame(frame, payload_size);
}

void AsioConnection::SendEncoded(const Frame& frame, std::size_t payload_size, Encode&& encode) {
  NoteSent();
  writer_.AddEncoded(frame, payload_size, std::move(encode));
}

void AsioConnection::NoteSent() {
  if (liveness_) liveness_->Sent();
  loop_.Wake(*this, Loop::Phase::kFlush);
}

void AsioConnection::OnTurn(Time /*now*/) {
  Flush(/*may_lend=*/true);
}

void AsioConnection::AwaitTick() {
  tick_timer_ = loop_.RunAt(liveness_->NextTick(), [weak = weak_from_this()] {
    if (const auto self = weak.lock()) self->Tick();
  });
}

void AsioConnection::Tick() {
  tick_timer_ = 0;
  if (!liveness_->received() && HasUnreadInput()) liveness_->Received();
  writer_.FreeUnused();
  if (!std::exchange(in_used_, false) && in_size_ == 0) FreeMemory(in_);
  const Liveness::Act act = liveness_->Tick(loop_.now());
  if (act == Liveness::Act::kGiveUp) {
    const double silent_s =
        static_cast<double>(Liveness::kSilentTicksMax * options_.liveness_tick) / kSecond;
    return FailWith(StatusCode::kUnavailable, fmt::format("has sent nothing for {:g} s", silent_s));
  }
  if (act == Liveness::Act::kPing && unsent_bytes() == 0) {
    Frame ping;
    ping.type = FrameType::kPing;
    Send(ping);
  }
  AwaitTick();
}

void AsioConnection::Flush(bool may_lend) {
  if (EndIfRefused() || !stream_.is_open() || stream_.awaits_writable()) return;
  // Before the stream takes it: a sender may have stopped at what one write empties.
  if (unsent_bytes() >= kFullBytes) was_full_ = true;
  if (may_lend && writer_.lent()) return;
  if (may_lend && state_ == State::kOpen && writer_.WorthLending()) {
    return writer_.Lend([self = shared_from_this()] { self->AfterLentWrite(); });
  }
  writer_.Reclaim();
  writer_.Write();
  AfterWrite();
}

void AsioConnection::AfterLentWrite() {
  AfterWrite();
  if (std::exchange(read_waits_, false)) ReadSome();
  if (unsent_bytes() > 0) loop_.Wake(*this, Loop::Phase::kFlush);
}

void AsioConnection::AfterWrite() {
  if (writer_.failed()) return End(MakeStatus(StatusCode::kUnavailable, stream_.end_reason()));
  if (writer_.refused() || !stream_.Flush()) {
    stream_.AwaitWritable(shared_from_this(),
                          [](AsioConnection& self) { self.Flush(/*may_lend=*/true); });
  }
  if (was_full_ && unsent_bytes() < kFullBytes) {
    was_full_ = false;
    TellWritable();
  }
}

// Once a turn: a sender with megabytes of credit would otherwise keep the loop until it is done.
void AsioConnection::TellWritable() {
  if (handler_ == nullptr || state_ != State::kOpen) return;
  if (std::exchange(writable_at_, loop_.wake_time()) != loop_.wake_time()) {
    return handler_->OnWritable(*this);
  }
  loop_.Post([self = shared_from_this()] {
    self->writable_at_ = kNever;
    self->TellWritable();
  });
}

void AsioConnection::AwaitRead() {
  if (state_ == State::kClosed) return;
  stream_.AwaitReadable(shared_from_this(), [](AsioConnection& self) { self.ReadSome(); });
}

void AsioConnection::ReadSome() {
  read_waits_ = writer_.lent();
  if (read_waits_) return;
  for (std::size_t total = 0; total < kReadBytes && state_ != State::kClosed;) {
    const Stream::Input input = stream_.Read(RestOfPacket());
    total += input.bytes.size();
    if (input.opened || input.held) loop_.Wake(*this, Loop::Phase::kFlush);
    if (!input.bytes.empty()) {
      if (liveness_) liveness_->Received();
      Take(input.bytes);
    }
    if (input.ended) {
      const std::string reason = ExplainEnd(stream_, !dialed_.empty());
      if (input.refused) return FailWith(StatusCode::kUnavailable, reason);
      return Close(MakeStatus(StatusCode::kUnavailable, reason));
    }
    if (!input.more) break;
  }
  AwaitRead();
}

// Returns where to read the rest of a large packet without a copy, or nothing. It includes the next
// packet's header, so that a run of large packets is never copied.
std::span<char> AsioConnection::RestOfPacket() {
  const std::size_t size = PacketSize({in_.data(), in_size_});
  if (state_ != State::kOpen || size < in_size_ + kReadInPlaceMin) return {};
  const std::size_t end = std::min(size + kPacketHeaderSize, in_size_ + kReadBytes);
  if (in_.size() < end) in_.resize(end);
  return {in_.data() + in_size_, end - in_size_};
}

// Whole packets are read where they lie; what is left of them is the part of one.
void AsioConnection::Take(std::string_view bytes) {
  const bool continues = in_size_ > 0;
  if (continues) Keep(bytes);
  unparsed_ = continues ? std::string_view(in_.data(), in_size_) : bytes;
  ParsePackets();
  in_size_ = 0;
  Keep(std::exchange(unparsed_, {}));
  if (in_size_ > 0 && state_ == State::kOpen) handler_->OnPartialFrame(*this);
}

// Appends to the kept bytes. `bytes` may lie in in_, at or behind the place where they belong.
void AsioConnection::Keep(std::string_view bytes) {
  if (bytes.empty()) return;
  in_used_ = true;
  if (in_.size() < in_size_ + bytes.size()) in_.resize(in_size_ + bytes.size());
  char* const place = in_.data() + in_size_;
  if (bytes.data() != place) std::memmove(place, bytes.data(), bytes.size());
  in_size_ += bytes.size();
}

void AsioConnection::ParsePackets() {
  const auto self = shared_from_this();
  while (state_ != State::kClosed && state_ != State::kReady) {
    std::string_view frames;
    std::size_t size = 0;
    // By its announced length: a stranger's packet is not waited for.
    if (state_ != State::kOpen && PacketSize(unparsed_) > kHelloBytesMax)
      return RefuseOtherProtocol();
    switch (ReadPacket(unparsed_, frames, size)) {
      case PacketError::kShort:
        return;
      case PacketError::kTooLong:
        return FailWith(StatusCode::kDataLoss,
                        "sent a packet longer than 80 MiB, or does not speak this protocol");
      case PacketError::kBadChecksum:
        return FailWith(StatusCode::kDataLoss, "sent a packet with a bad checksum");
      case PacketError::kOk:
        break;
    }
    unparsed_.remove_prefix(size);
    if (!HandleFrames(frames)) return;
  }
}

void AsioConnection::RefuseOtherProtocol() {
  const bool plain = stream_.filter() == nullptr;
  std::string why = "sent something else than a Hello first";
  if (plain && acceptor_ && unparsed_.starts_with(kTlsRecordStart)) {
    // An answer that is no TLS record lets the dialer name the cause too.
    writer_.AddRaw("this peer port does not speak TLS\n");
    why =
        "speaks TLS, and this peer port does not: give it http:// peer URLs, or give this node "
        "peer certificates and --peer-tls-optional";
  } else if (unparsed_.starts_with("HTTP")) {
    why = plain ? "answered in HTTP, so it is a client port, or it speaks TLS and this node does "
                  "not: check the port, and whether it needs https://"
                : "answered in HTTP: check that it is a peer port";
  }
  FailWith(StatusCode::kDataLoss, why);
}

bool AsioConnection::HandleFrames(std::string_view frames) {
  while (!frames.empty()) {
    Frame frame;
    if (!ReadFrame(frames, frame)) {
      FailWith(StatusCode::kDataLoss, "sent a frame that ends outside its packet");
      return false;
    }
    if (state_ == State::kOpen) {
      if (EndIfRefused()) return false;
      if (frame.type == FrameType::kPing) continue;
      handler_->OnFrame(*this, frame);
    } else if (state_ == State::kAwaitHello || state_ == State::kAwaitProof) {
      HandleHello(frame);
    } else {
      FailWith(StatusCode::kDataLoss, "sent frames behind its Hello in one packet");
    }
    if (state_ == State::kClosed) return false;
  }
  return true;
}

void AsioConnection::HandleHello(const Frame& frame) {
  Hello hello;
  if (frame.type != FrameType::kHello || !ReadHello(frame.payload, hello)) {
    return FailWith(StatusCode::kDataLoss, "did not begin with a Hello: not a Coppice peer port?");
  }
  if (IsTooOld(hello)) return RefuseOldRelease(hello);
  if (!acceptor_ && hello.refusal != PeerRefusal::kNone) {
    const std::string why =
        fmt::format("{} refuses this node: {}", PeerName(), ExplainRefusal(hello.refusal));
    // Dialers log only their first failure, which may have had another cause.
    if (Time due = g_log_refusal_at.load();
        loop_.now() >= due &&
        g_log_refusal_at.compare_exchange_strong(due, loop_.now() + kLogRefusalEvery)) {
      COPPICE_LOG(kError, "{}", why);
    }
    return Close(MakeStatus(StatusCode::kPermissionDenied, why));
  }
  if (const std::string refusal = RefusalOf(CurrentHello(options_), hello); !refusal.empty()) {
    // Whoever dialed says why itself; it has to hear who is here for that.
    if (!acceptor_) return Close(MakeStatus(StatusCode::kFailedPrecondition, refusal));
    if (state_ == State::kAwaitHello) SendHello(hello.connection_class, {});
    return FailWith(StatusCode::kFailedPrecondition, refusal);
  }
  acceptor_ ? AcceptorGotHello(hello) : DialerGotHello(hello);
}

void AsioConnection::RefuseOldRelease(const Hello& peer) {
  if (acceptor_) {
    // Every release takes disjoint transport versions as a reason to back off and ask for an
    // upgrade.
    Hello answer = options_.hello;
    answer.protocol_min = answer.protocol_max = static_cast<std::uint16_t>(peer.protocol_max + 1);
    SendHello(answer);
  }
  FailWith(StatusCode::kFailedPrecondition, RefusalOf(options_.hello, peer));
}

void AsioConnection::AcceptorGotHello(const Hello& hello) {
  if (state_ == State::kAwaitHello) {
    peer_ = hello;
    if (nonce_ == 0) nonce_ = RandomNonce();
    const std::string proofs = AcceptorProofs(options_, hello, nonce_);
    if (RefuseDialer(!proofs.empty())) return;
    SendHello(hello.connection_class, proofs);
    if (!proofs.empty()) {
      state_ = State::kAwaitProof;
      return;
    }
    return BecomeReady();
  }
  if (!IsDialerProof(options_, hello.proof, peer_.nonce, nonce_)) {
    return FailWith(StatusCode::kPermissionDenied,
                    "does not know the peer secret (--peer-secret-file)");
  }
  BecomeReady();
}

void AsioConnection::DialerGotHello(const Hello& hello) {
  peer_ = hello;
  if (options_.peer_secret.empty() && !hello.proof.empty()) {
    return FailWith(StatusCode::kPermissionDenied,
                    "asks for the peer secret, and this process has none (--peer-secret-file)");
  }
  if (!options_.peer_secret.empty() && !(options_.peer_secret_optional && hello.proof.empty())) {
    std::string proof = DialerProof(options_, hello, nonce_);
    if (proof.empty()) {
      return FailWith(StatusCode::kPermissionDenied,
                      "does not know the peer secret (--peer-secret-file)");
    }
    SendHello(hello.connection_class, std::move(proof));
    // Alone in its packet: the acceptor may hand the socket to another loop behind it.
    Flush();
  }
  BecomeReady();
}

// Returns true if the gate refuses the dialer, which is told why.
bool AsioConnection::RefuseDialer(bool proves_secret) {
  if (options_.gate == nullptr) return false;
  const bool certified = options_.peers_are_certified && stream_.filter() != nullptr;
  peer_.unverified =
      options_.gate->IsUnverified(peer_, stream_.is_from_this_host(), proves_secret || certified);
  Hello answer = options_.hello;
  answer.connection_class = peer_.connection_class;
  answer.refusal = options_.gate->Check(peer_);
  if (answer.refusal == PeerRefusal::kNone) return false;
  options_.gate->Audit(loop_.now(), peer_, PeerName(), answer.refusal);
  SendHello(answer);
  Close(MakeStatus(StatusCode::kPermissionDenied, ExplainRefusal(answer.refusal)));
  return true;
}

// What is queued is dropped. The peer learns the reason when it dials again.
bool AsioConnection::EndIfRefused() {
  if (options_.gate == nullptr || state_ != State::kOpen) return false;
  const PeerRefusal refusal = options_.gate->Check(peer_);
  if (refusal == PeerRefusal::kNone) return false;
  options_.gate->Audit(loop_.now(), peer_, PeerName(), refusal);
  End(MakeStatus(StatusCode::kPermissionDenied, ExplainRefusal(refusal)));
  return true;
}

void AsioConnection::BecomeReady() {
  if (state_ == State::kClosed) return;  // sending the proof has failed
  state_ = State::kReady;
  if (!acceptor_) HandshakeFailures::OfProcess().Succeeded(std::exchange(dialed_, {}));
  if (events_.on_ready) events_.on_ready(*this);
}

void AsioConnection::FailWith(StatusCode code, const std::string& why) {
  HandshakeFailures& failures = HandshakeFailures::OfProcess();
  bool is_new = true;
  if (!dialed_.empty()) {
    is_new = failures.Failed(dialed_, why);
  } else if (acceptor_ && state_ != State::kOpen) {
    is_new = failures.Refused(loop_.now(), remote_host_, why);
  }
  if (is_new) COPPICE_LOG(kWarn, "closing the connection with {}: it {}", PeerName(), why);
  Close(MakeStatus(code, why));
}

void AsioConnection::Close(const Status& reason) {
  if (state_ == State::kClosed) return;
  Flush();
  End(reason);
}

// Without a last flush: where that is what failed, another would fail the same way for ever.
void AsioConnection::End(const Status& reason) {
  if (state_ == State::kClosed) return;
  const bool was_open = state_ == State::kOpen;
  state_ = State::kClosed;
  if (tick_timer_ != 0) loop_.Cancel(tick_timer_);
  writer_.Reclaim();
  stream_.Close();
  loop_.Post([self = shared_from_this(), reason, was_open] {
    if (self->events_.on_end) self->events_.on_end(*self, reason, was_open);
    if (was_open) self->handler_->OnClosed(*self, reason);
  });
}

}  // namespace coppice::io
