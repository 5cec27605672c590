#include "common/io/stream.h"

#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <cstring>

#include "common/base/check.h"
#include "common/base/free_memory.h"
#include "common/io/transport/round_trip.h"

namespace coppice::io {
namespace {

using boost::asio::ip::tcp;
using State = StreamFilter::State;

// After an outage TCP sends again only once its interval, which doubles each time, is over: about
// as late as the outage was long. A new connection is tried at once.
constexpr int kUnacknowledgedMaxMs = 5000;
constexpr int kIdleProbeSeconds = 2;
// That a filter changes for one Write: it takes up to a millisecond for them.
constexpr std::size_t kWriteMax = 16 * Stream::kHeldMax;
constexpr std::size_t kPiecesMax = 256;  // of one sendmsg

// Shared by the streams of a thread: they hold bytes only for the length of a call, and what was
// read until the next one.
struct StreamScratch {
  std::array<char, Stream::kReadBytes> in;
  std::string plain;
  std::string wire;
};
StreamScratch& ThreadScratch() {
  static thread_local const auto kScratch = std::make_unique<StreamScratch>();
  return *kScratch;
}

void SetOption(int socket, int level, int option, int value) {
  // Without the option a loss is noticed late, and nothing is wrong.
  (void)setsockopt(socket, level, option, &value, sizeof value);
}

template <typename GetName>
tcp::endpoint EndpointOf(int descriptor, GetName get_name) {
  tcp::endpoint endpoint;
  auto size = static_cast<socklen_t>(endpoint.capacity());
  if (get_name(descriptor, endpoint.data(), &size) != 0) return {};
  const int family = endpoint.data()->sa_family;
  // A dual-stack socket reports IPv4 addresses in IPv6 form.
  if (family == AF_INET6 && endpoint.address().to_v6().is_v4_mapped()) {
    endpoint.address(make_address_v4(boost::asio::ip::v4_mapped, endpoint.address().to_v6()));
  }
  return family == AF_INET || family == AF_INET6 ? endpoint : tcp::endpoint();
}

}  // namespace

struct Stream::Filtered {
  std::unique_ptr<StreamFilter> filter;
  State state = State::kHandshake;
  std::string held;  // what the kernel has refused
  bool takes_nothing = false;
};

Stream::Stream() = default;

Stream::Stream(int descriptor) : descriptor_(descriptor) {}

Stream::~Stream() {
  Close();
}

Stream::Stream(Stream&& other) noexcept
    : descriptor_(std::exchange(other.descriptor_, -1)),
      error_(other.error_),
      waits_(std::move(other.waits_)),
      filtered_(std::move(other.filtered_)),
      unread_(std::move(other.unread_)) {
  COPPICE_CHECK(waits_ == nullptr || (!waits_->awaits_readable() && !waits_->awaits_writable()));
}

void Stream::SetFilter(std::unique_ptr<StreamFilter> filter) {
  if (filter == nullptr || !is_open()) return;
  filtered_ = std::make_unique<Filtered>();
  filtered_->filter = std::move(filter);
  Decode({});
  // One that fails before the peer has said anything: the next Read tells.
  if (filtered_->state == State::kFailed) ::shutdown(descriptor_, SHUT_RDWR);
}

const StreamFilter* Stream::filter() const {
  return filtered_ == nullptr ? nullptr : filtered_->filter.get();
}

bool Stream::refuses() const {
  return filtered_ != nullptr && filtered_->state == State::kFailed;
}

void Stream::Attach(AsioContext& context) {
  if (!is_open() || waits_ != nullptr) return;
  waits_ = std::make_unique<DescriptorWaits>(context, descriptor_);
  SetOption(descriptor_, IPPROTO_TCP, TCP_NODELAY, 1);
}

Stream Stream::Detach() {
  waits_.reset();
  Stream detached(std::exchange(descriptor_, -1));
  detached.filtered_ = std::move(filtered_);
  detached.unread_ = std::move(unread_);
  return detached;
}

Stream::Input Stream::Read(std::span<char> into) {
  StreamScratch& scratch = ThreadScratch();
  if (!unread_.empty()) {
    scratch.plain = std::exchange(unread_, {});
    return {.bytes = scratch.plain, .more = true};
  }
  if (into.empty() || filtered_ != nullptr) into = scratch.in;
  const Input wire = Receive(into);
  if (filtered_ == nullptr || wire.bytes.empty()) return wire;
  Input input = Decode(wire.bytes);
  input.more = wire.more;
  return input;
}

Stream::Input Stream::Receive(std::span<char> into) {
  ssize_t size = 0;
  do {
    size = ::recv(descriptor_, into.data(), into.size(), MSG_DONTWAIT);
  } while (size < 0 && errno == EINTR);
  if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) return {};
  if (size <= 0) {
    if (size < 0) error_ = errno;
    return {.ended = true};
  }
  const std::string_view wire(into.data(), static_cast<std::size_t>(size));
  // Less than was asked for: the kernel has no more, and asking would cost as much as waiting.
  return {.bytes = wire, .more = wire.size() == into.size()};
}

Stream::HandshakeStep Stream::BeginHandshakeStep() {
  const Input wire = Receive(ThreadScratch().in);
  HandshakeStep step;
  step.wire_ = wire.bytes;
  step.ended_ = wire.ended;
  if (!wire.bytes.empty()) step.filter_ = std::move(filtered_->filter);
  return step;
}

void Stream::HandshakeStep::Run() {
  if (filter_ != nullptr) state_ = filter_->Receive(wire_, plain_, answer_);
}

Stream::Input Stream::EndHandshakeStep(HandshakeStep& step) {
  if (step.filter_ == nullptr) return {.ended = step.ended_};
  filtered_->filter = std::move(step.filter_);
  return AfterDecode(step.state_, step.plain_, step.answer_);
}

bool Stream::in_handshake() const {
  return filtered_ != nullptr && filtered_->state == State::kHandshake;
}

bool Stream::HasUnreadInput() const {
  int bytes = 0;
  return !unread_.empty() || (::ioctl(descriptor_, SIOCINQ, &bytes) == 0 && bytes > 0);
}

bool Stream::PeerHasClosed() const {
  pollfd socket{.fd = descriptor_, .events = POLLRDHUP, .revents = 0};
  return ::poll(&socket, 1, 0) > 0;  // errors are always reported
}

std::optional<std::string> Stream::PeekByte() const {
  char byte = 0;
  const ssize_t size = ::recv(descriptor_, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
  if (size > 0) return std::string(1, byte);
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return std::string();
  return std::nullopt;
}

Stream::Input Stream::Decode(std::string_view wire) {
  if (filtered_->state == State::kEnded || filtered_->state == State::kFailed) return {};
  StreamScratch& scratch = ThreadScratch();
  scratch.plain.clear();
  scratch.wire.clear();
  const State state = filtered_->filter->Receive(wire, scratch.plain, scratch.wire);
  return AfterDecode(state, scratch.plain, scratch.wire);
}

Stream::Input Stream::AfterDecode(State state, std::string_view plain, std::string_view answer) {
  const State before = std::exchange(filtered_->state, state);
  Transmit(answer);
  if (filtered_->held.size() > 2 * kHeldMax) {
    filtered_->takes_nothing = true;
    filtered_->state = State::kFailed;
  }
  const State now = filtered_->state;
  return {.bytes = plain,
          .opened = before == State::kHandshake && now == State::kOpen,
          .held = HoldsBytes(),
          .ended = now == State::kEnded || now == State::kFailed,
          .refused = now == State::kFailed};
}

std::optional<std::size_t> Stream::Write(std::string_view bytes) {
  return filtered_ == nullptr ? Send(bytes) : Encode(bytes);
}

std::optional<std::size_t> Stream::WritePieces(std::span<const std::string_view> pieces) {
  COPPICE_CHECK(filtered_ == nullptr);
  std::array<iovec, kPiecesMax> vectors;
  msghdr message{};
  message.msg_iov = vectors.data();
  for (const std::string_view piece : pieces.first(std::min(pieces.size(), kPiecesMax))) {
    vectors[message.msg_iovlen++] = {const_cast<char*>(piece.data()), piece.size()};
  }
  const ssize_t sent = ::sendmsg(descriptor_, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent >= 0) return static_cast<std::size_t>(sent);
  if (errno == EAGAIN || errno == EINTR) return 0;
  error_ = errno;
  return std::nullopt;
}

std::optional<std::size_t> Stream::Encode(std::string_view bytes) {
  bytes = bytes.substr(0, kWriteMax);
  std::size_t taken = 0;
  const bool ready = FlushFilter();
  while (ready && taken < bytes.size() && !HoldsBytes()) {
    std::string& wire = ThreadScratch().wire;
    const std::string_view part = bytes.substr(taken, kHeldMax);
    wire.clear();
    if (!filtered_->filter->Send(part, wire)) {
      filtered_->state = State::kFailed;
      return std::nullopt;
    }
    taken += part.size();
    Transmit(wire);
  }
  if (error_ != 0) return std::nullopt;
  return taken;
}

// Sends, and keeps what the kernel refuses. A failure is found again by the next Read or Write.
void Stream::Transmit(std::string_view wire) {
  if (wire.empty()) return;
  if (filtered_->held.empty()) wire.remove_prefix(Send(wire).value_or(wire.size()));
  filtered_->held.append(wire);
}

bool Stream::SendHeld() {
  std::string& held = filtered_->held;
  if (held.empty()) return true;
  const std::optional<std::size_t> sent = Send(held);
  if (!sent.has_value()) return false;
  held.erase(0, *sent);
  if (!held.empty()) return false;
  FreeMemory(held);
  return true;
}

std::optional<std::size_t> Stream::Send(std::string_view wire) {
  while (true) {
    const ssize_t sent = ::send(descriptor_, wire.data(), wire.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) return static_cast<std::size_t>(sent);
    if (errno == EINTR) continue;
    if (errno == EAGAIN || errno == EWOULDBLOCK) return 0;
    error_ = errno;
    return std::nullopt;
  }
}

bool Stream::FilterIsOpen() const {
  return filtered_->state == State::kOpen;
}

bool Stream::HoldsBytes() const {
  return filtered_ != nullptr && !filtered_->held.empty();
}

bool Stream::FlushFilter() {
  return SendHeld() && FilterIsOpen();
}

bool Stream::Finish() {
  if (filtered_ != nullptr) {
    if (FilterIsOpen()) {
      std::string& wire = ThreadScratch().wire;
      wire.clear();
      filtered_->filter->End(wire);
      filtered_->state = State::kEnded;
      Transmit(wire);
    }
    if (!SendHeld() && error_ == 0) return false;
  }
  ::shutdown(descriptor_, SHUT_WR);
  return true;
}

void Stream::Close() {
  if (!is_open()) return;
  if (filtered_ != nullptr && FilterIsOpen() && SendHeld()) {
    std::string& wire = ThreadScratch().wire;
    wire.clear();
    filtered_->filter->End(wire);
    Send(wire);
  }
  filtered_.reset();
  waits_.reset();
  ::close(std::exchange(descriptor_, -1));
  FreeMemory(unread_);
}

std::string Stream::end_reason() const {
  if (filtered_ != nullptr) {
    if (filtered_->takes_nothing) return "does not take the answers that it asks for";
    if (filtered_->state == State::kFailed) return filtered_->filter->failure();
  }
  if (error_ != 0) return std::strerror(error_);
  return in_handshake() ? "closed by the peer during the handshake" : "closed by the peer";
}

void Stream::NoticeLoss() {
  SetOption(descriptor_, IPPROTO_TCP, TCP_USER_TIMEOUT, kUnacknowledgedMaxMs);
  SetOption(descriptor_, SOL_SOCKET, SO_KEEPALIVE, 1);
  SetOption(descriptor_, IPPROTO_TCP, TCP_KEEPIDLE, kIdleProbeSeconds);
  SetOption(descriptor_, IPPROTO_TCP, TCP_KEEPINTVL, 1);
}

Micros Stream::round_trip() const {
  return is_open() ? RoundTripOf(descriptor_) : 0;
}

std::size_t Stream::held_bytes() const {
  if (filtered_ == nullptr) return unread_.size();
  const std::size_t of_filter = filter() == nullptr ? 0 : filter()->held_bytes();
  return unread_.size() + filtered_->held.capacity() + of_filter;
}

std::size_t Stream::unacknowledged_bytes() const {
  int queued = 0;
  if (!is_open() || ::ioctl(descriptor_, SIOCOUTQ, &queued) != 0) return 0;
  return static_cast<std::size_t>(queued) + (filtered_ == nullptr ? 0 : filtered_->held.size());
}

std::size_t Stream::send_room() const {
  std::array<std::uint32_t, SK_MEMINFO_VARS> info{};
  socklen_t size = sizeof info;
  if (::getsockopt(descriptor_, SOL_SOCKET, SO_MEMINFO, info.data(), &size) != 0) return SIZE_MAX;
  // TCP counts the former, and unix sockets the latter.
  const std::uint32_t used = std::max(info[SK_MEMINFO_WMEM_QUEUED], info[SK_MEMINFO_WMEM_ALLOC]);
  return info[SK_MEMINFO_SNDBUF] - std::min(used, info[SK_MEMINFO_SNDBUF]);
}

HostPort Stream::local() const {
  const tcp::endpoint own = EndpointOf(descriptor_, ::getsockname);
  return {own.address().to_string(), own.port()};
}

HostPort Stream::remote() const {
  const tcp::endpoint peer = EndpointOf(descriptor_, ::getpeername);
  return {peer.address().to_string(), peer.port()};
}

// Only a Unix socket has no local port.
bool Stream::is_from_this_host() const {
  return EndpointOf(descriptor_, ::getpeername).address().is_loopback() || local().port == 0;
}

Origin Stream::origin() const {
  const tcp::endpoint peer = EndpointOf(descriptor_, ::getpeername);
  if (peer.port() == 0) return {};
  const auto from = [&peer](const auto& bytes) {
    return Origin::FromBytes({reinterpret_cast<const char*>(bytes.data()), bytes.size()},
                             peer.port());
  };
  const boost::asio::ip::address address = peer.address();
  return address.is_v4() ? from(address.to_v4().to_bytes()) : from(address.to_v6().to_bytes());
}

}  // namespace coppice::io
