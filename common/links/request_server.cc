#include "common/links/request_server.h"

#include <algorithm>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/pace.h"
#include "common/api/traced_request.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/recycled.h"
#include "common/base/version.h"
#include "common/io/transport/envelope.h"
#include "common/io/transport/figure_frames.h"

namespace coppice::links {
namespace {

std::uint64_t KeyOf(io::StreamId stream) {
  return static_cast<std::uint64_t>(stream.generation) << 32 | stream.slot;
}

io::ReplyTail TailOf(const api::Served& served) {
  io::ReplyTail tail;
  tail.served_by = served.by.value();
  tail.mode = static_cast<std::uint8_t>(served.mode);
  tail.compact_revision = served.compact_revision;
  tail.keys = served.keys;
  // Rounded up, so that a proxy can tell which reads needed a worker.
  tail.work_ms = static_cast<std::uint64_t>((served.work + kMillisecond - 1) / kMillisecond);
  if (served.staleness >= 0) {
    tail.staleness_ms_x8 = static_cast<std::uint32_t>(
        std::min<std::int64_t>((served.staleness * 8 + 999) / 1000, UINT32_MAX - 1));
  }
  return tail;
}

constexpr std::size_t kPartBytes = 128U << 10;  // a frame waits for no more of a source than this
constexpr std::size_t kPartBytesMax = io::kStreamCreditBytes;
constexpr std::size_t kSmall = 4U << 10;  // requests and answers that are not counted
constexpr std::size_t kPeerBytesMax = std::size_t{32} << 20;  // of a connection, thus of a proxy
constexpr Micros kInUseFor = 10 * kSecond;     // after a request: longer than most take
constexpr std::uint32_t kSlotsMax = 1U << 18;  // streams whose cancellation is heard
constexpr std::size_t kStatusBytesMax = 1024;  // in flight on a connection without replies
constexpr MinorVersion kHeldFrameVersion = 5;

void PutError(io::Connection& connection, io::Frame frame, const Status& status,
              bool not_proposed) {
  frame.flags = io::kFlagError;
  const std::string_view message = MessageOf(status);
  std::string& out = connection.BeginFrame(frame, 2 + message.size());
  out.push_back(static_cast<char>(status.code()));
  out.push_back(not_proposed ? 1 : 0);
  out.append(message);
}

}  // namespace

// A reply that waits for credit, or for its own bytes: what it still has to send.
struct RequestServer::Sending {
  // Takes what one part has room for; false if the rest never comes.
  bool Fill() {
    using Next = api::PartSource::Next;
    auto next = Next::kMore;
    while (source != nullptr && next == Next::kMore && buffer.size() - sent < kPartBytes) {
      next = source->Take(buffer);
    }
    if (next == Next::kLost) return false;
    if (next == Next::kEnd) {
      served = source->served();
      source = nullptr;
    }
    return true;
  }
  std::size_t ready() const { return buffer.size() - sent; }

  io::StreamId stream;
  std::uint16_t method = 0;
  std::size_t credit = io::kStreamCreditBytes;
  bool first = true;
  std::uint64_t total = 0;
  std::string buffer;
  std::size_t sent = 0;                     // of the buffer
  std::unique_ptr<api::PartSource> source;  // null: the buffer has all that is left
  api::Served served;
  api::Pace pace{0};
  std::uint64_t given = 0;      // bytes to the connection
  std::uint64_t last_part = 0;  // the value of Peer::parts when it last sent one
  Charge held;                  // for the buffer
};

// One connection, and the requests that came over it.
struct RequestServer::Peer {
  explicit Peer(std::shared_ptr<Share> share)
      : account(std::make_shared<Account>(share)),
        writes(std::make_shared<Account>(std::move(share))) {}
  ~Peer();
  Peer(const Peer&) = delete;
  Peer& operator=(const Peer&) = delete;

  void Await(StreamReplier& replier);
  void Cancel(io::StreamId stream);
  // More than the whole limit has room as soon as half of the limit is free.
  bool HasRoom(std::size_t bytes) const {
    const std::size_t held = account->held() + connection->unsent_bytes();
    return held + bytes <= account->max() || held <= account->max() / 2;
  }
  bool congested() const { return connection->unsent_bytes() >= io::kStreamCreditBytes; }
  bool HasRoomForWrite(std::size_t bytes) const {
    return writes->held() + bytes <= writes->max() || writes->held() <= writes->max() / 2;
  }

  io::Connection* connection = nullptr;
  const std::shared_ptr<Account> account;
  // Counted apart, because on a narrow link the replies to reads keep `account` full.
  const std::shared_ptr<Account> writes;
  std::unordered_map<std::uint64_t, Sending> sending;
  std::vector<StreamReplier*> waiting;  // for their answer, by the stream's slot; null: none
  std::deque<std::unique_ptr<StreamReplier>> postponed;  // reads that are to be done again
  std::size_t canceled = 0;  // since those of them that nobody awaits were dropped
  std::uint64_t parts = 0;   // sent so far
  Time asked_at = 0;         // when the last request came
  bool waking = false;       // ServePostponed is on its way
};

// Answers one forwarded request.
class RequestServer::StreamReplier final : public api::Replier, public Recycled<StreamReplier> {
 public:
  StreamReplier(RequestServer& server, Peer& peer, const io::Frame& frame)
      : server_(server),
        connection_id_(peer.connection->id()),
        stream_(frame.stream),
        method_(frame.method) {
    server_.most_outstanding_ = std::max(server_.most_outstanding_, ++server_.outstanding_);
    ++server_.received_;
    peer.Await(*this);
  }
  ~StreamReplier() override {
    --server_.outstanding_;
    TakePeer();
  }

  io::StreamId stream() const { return stream_; }
  void Cancel() { awaited_ = false; }
  bool IsAwaited() const override { return awaited_; }

  // Takes the place of one whose answer found no room, to have the read done again.
  StreamReplier(StreamReplier& other, Peer& peer, std::size_t answer_size)
      : server_(other.server_),
        connection_id_(other.connection_id_),
        stream_(other.stream_),
        method_(other.method_),
        kept_(std::move(other.kept_)),
        request_(other.request_),
        answer_size_(answer_size) {
    request_.PointTo(kept_.data());
    ++server_.outstanding_;
    peer.Await(*this);
  }

  // Copies the request; what it returns has views of the copy.
  const api::Request& Keep(const api::Request& request) {
    request_ = request;
    request_.CopyTo(kept_);
    return request_;
  }
  const api::Request& request() const { return request_; }
  std::uint64_t key() const { return KeyOf(stream_); }
  std::size_t answer_size() const { return answer_size_; }
  void Hold(const std::shared_ptr<Account>& account, std::size_t bytes) {
    held_ = Charge(account, bytes);
  }

  bool Postpone(std::uint64_t bytes) override {
    Peer* const peer = awaited_ ? server_.Find(connection_id_) : nullptr;
    if (peer == nullptr) return false;
    held_ = Charge();
    if (peer->HasRoom(bytes) || !api::OnlyReads(request_.method, request_.bytes)) return false;
    TakePeer();
    peer->postponed.push_back(std::make_unique<StreamReplier>(*this, *peer, bytes));
    return true;
  }

  // Its bytes still count against the memory budget, but no longer against its connection.
  void OnHeld() override {
    if (held_.bytes() == 0) return;  // a small write has no place in its sender's window either
    Hold(std::make_shared<Account>(server_.share_), held_.bytes());
    Peer* const peer = awaited_ ? server_.Find(connection_id_) : nullptr;
    if (peer == nullptr || peer->connection->peer().version < kHeldFrameVersion) return;
    io::Frame frame = Reply(0);
    frame.type = io::FrameType::kHeld;
    peer->connection->Send(frame);
  }

  void Ok(std::span<const std::string_view> pieces, const api::Served& served) override {
    std::size_t size = 0;
    for (const std::string_view piece : pieces) size += piece.size();
    if (size > kSmall && Postpone(size)) return;
    Peer* peer = TakePeer();
    if (peer == nullptr) return;
    if (server_.rules_ != nullptr) server_.rules_->Update(*peer->connection);
    if (size > io::kStreamCreditBytes) return Large(*peer, pieces, size, served);
    io::Frame frame = Reply(0);
    std::string& out = peer->connection->BeginFrame(frame, size + io::kReplyTailSize);
    for (const std::string_view piece : pieces) out.append(piece);
    io::PutReplyTail(out, TailOf(served));
  }

  void Parts(std::uint64_t total, std::unique_ptr<api::PartSource> source) override {
    Peer* peer = TakePeer();
    if (peer == nullptr) return;
    if (server_.rules_ != nullptr) server_.rules_->Update(*peer->connection);
    Sending& sending = Begin(*peer, total);
    source->SetReady([server = &server_, id = connection_id_, key = KeyOf(stream_)] {
      Peer* const receiver = server->Find(id);
      if (receiver == nullptr) return;
      const auto it = receiver->sending.find(key);
      if (it != receiver->sending.end()) server->Pump(*receiver, key, it->second);
    });
    source->ChargeTo(Charge(peer->account, 0));
    sending.source = std::move(source);
    server_.Pump(*peer, KeyOf(stream_), sending);
  }

  void Fail(const Status& status) override { SendError(status, false); }
  void FailNotProposed(const Status& status) override { SendError(status, true); }

 private:
  // The peer, for the one answer; null if nobody waits for it.
  Peer* TakePeer() {
    if (!std::exchange(awaited_, false)) return nullptr;
    Peer* const peer = server_.Find(connection_id_);
    if (peer != nullptr && stream_.slot < peer->waiting.size()) {
      peer->waiting[stream_.slot] = nullptr;
    }
    return peer;
  }

  io::Frame Reply(std::uint8_t flags) const {
    io::Frame frame;
    frame.type = io::FrameType::kReply;
    frame.flags = flags;
    frame.method = method_;
    frame.stream = stream_;
    return frame;
  }

  Sending& Begin(Peer& peer, std::uint64_t total) {
    Sending& sending = peer.sending[KeyOf(stream_)];
    sending.stream = stream_;
    sending.method = method_;
    sending.total = total;
    sending.pace = api::Pace(server_.loop_.now());
    server_.CutSlow();
    return sending;
  }

  void Large(Peer& peer, std::span<const std::string_view> pieces, std::size_t size,
             const api::Served& served) {
    Sending& sending = Begin(peer, size);
    sending.served = served;
    sending.held = Charge(peer.account, size);
    sending.buffer.reserve(size);
    for (const std::string_view piece : pieces) sending.buffer.append(piece);
    server_.Pump(peer, KeyOf(stream_), sending);
  }

  void SendError(const Status& status, bool not_proposed) {
    Peer* peer = TakePeer();
    if (peer != nullptr) PutError(*peer->connection, Reply(0), status, not_proposed);
  }

  RequestServer& server_;
  const std::uint64_t connection_id_;
  const io::StreamId stream_;
  const std::uint16_t method_;
  bool awaited_ = true;  // neither answered nor canceled, and listed by its peer
  std::string kept_;
  api::Request request_;  // its views are of `kept_`
  std::size_t answer_size_ = 0;
  Charge held_;
};

// Requests that the node still has outlive the connection.
RequestServer::Peer::~Peer() {
  account->SetOnLess(nullptr);
  for (StreamReplier* replier : waiting) {
    if (replier != nullptr) replier->Cancel();
  }
}

void RequestServer::Peer::Await(StreamReplier& replier) {
  const std::uint32_t slot = replier.stream().slot;
  if (slot >= kSlotsMax) return;
  if (slot >= waiting.size()) waiting.resize(slot + 1);
  // A slot is used again once its sender has given up the request before.
  if (waiting[slot] != nullptr) waiting[slot]->Cancel();
  waiting[slot] = &replier;
}

void RequestServer::Peer::Cancel(io::StreamId stream) {
  sending.erase(KeyOf(stream));
  if (stream.slot >= waiting.size() || waiting[stream.slot] == nullptr) return;
  if (waiting[stream.slot]->stream().generation != stream.generation) return;
  std::exchange(waiting[stream.slot], nullptr)->Cancel();
  // A look at all of them for as many cancellations.
  if (++canceled < postponed.size() / 2) return;
  canceled = 0;
  std::erase_if(postponed, [](const auto& replier) { return !replier->IsAwaited(); });
}

RequestServer::RequestServer(io::Loop& loop, api::Node& node, WatchServer* watches, Budget* memory)
    : loop_(loop),
      node_(node),
      watches_(watches),
      share_(std::make_shared<Share>(memory, kPeerBytesMax)) {}

RequestServer::~RequestServer() {
  *alive_ = false;
  if (timer_ != 0) loop_.Cancel(timer_);
}

RequestServer::Peer* RequestServer::Find(std::uint64_t connection_id) {
  const auto it = peers_.find(connection_id);
  return it == peers_.end() ? nullptr : it->second.get();
}

io::Connection* RequestServer::FindConnection(std::uint64_t connection_id) {
  const Peer* const peer = Find(connection_id);
  return peer == nullptr ? nullptr : peer->connection;
}

void RequestServer::ForEachConnection(const std::function<void(io::Connection&)>& visit) {
  for (auto& [id, peer] : peers_) visit(*peer->connection);
}

void RequestServer::OnOpen(io::Connection& connection) {
  auto peer = std::make_unique<Peer>(share_);
  peer->account->SetOnLess([this, &peer = *peer] { WakePostponed(peer); });
  peer->connection = &connection;
  peers_.emplace(connection.id(), std::move(peer));
  if (greet_) greet_(connection);
  if (registry_ != nullptr) registry_->OnOpen(connection);
  if (rules_ != nullptr) rules_->OnOpen(connection);
}

void RequestServer::OnFrame(io::Connection& connection, const io::Frame& frame) {
  Peer* peer = Find(connection.id());
  if (peer == nullptr) return;
  if (frame.type == io::kFiguresRequestFrame || frame.type == io::kFiguresFrame) {
    if (figures_) figures_(connection, frame);
    return;
  }
  switch (frame.type) {
    case io::FrameType::kRequest:
      return HandleRequest(*peer, frame);
    case io::FrameType::kCredit:
      return HandleCredit(*peer, frame);
    case io::FrameType::kRegistryRenew:
      if (renewals_) renewals_(connection.peer(), frame.payload);
      return;
    case io::FrameType::kRegistryFollow:
      if (registry_ != nullptr) registry_->OnFollow(connection, frame.payload);
      return;
    case io::FrameType::kCancel:
      return peer->Cancel(frame.stream);
    default:
      if (watches_ != nullptr) watches_->OnWatchFrame(connection, frame);
  }
}

void RequestServer::HandleRequest(Peer& peer, const io::Frame& frame) {
  peer.asked_at = loop_.now();
  auto replier = std::make_unique<StreamReplier>(*this, peer, frame);
  std::string_view bytes = frame.payload;
  io::Envelope envelope;
  if (!io::ReadEnvelope(bytes, envelope)) {
    COPPICE_LOG(kError, "a forwarded request with a malformed envelope: closing the connection");
    peer.connection->Close(MakeStatus(StatusCode::kDataLoss, "malformed request envelope"));
    return;
  }
  api::Request request = RequestOf(peer, frame, envelope);
  request.bytes = bytes;
  loop_.Doing(api::ActivityOf(request));
  const bool read = api::OnlyReads(request.method, bytes);
  if (bytes.size() > kSmall) {
    if (!(read ? peer.HasRoom(bytes.size()) : peer.HasRoomForWrite(bytes.size()))) {
      return replier->FailNotProposed(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
    }
    replier->Hold(read ? peer.account : peer.writes, 2 * bytes.size());  // and the command
  }
  if (read) ++reads_received_;
  request = replier->Keep(request);
  const trace::Context parent{envelope.trace_high, envelope.trace_low, envelope.span};
  if (tracer_ == nullptr || !parent.has_trace()) return node_.Serve(request, std::move(replier));
  auto traced = api::TraceRequest(*tracer_, parent, request, std::move(replier));
  node_.Serve(request, std::move(traced));
}

api::Request RequestServer::RequestOf(const Peer& peer, const io::Frame& frame,
                                      const io::Envelope& envelope) {
  api::Request request;
  request.method = static_cast<api::Method>(frame.method);
  request.principal = {envelope.token, envelope.principal, envelope.authenticated_by,
                       envelope.epoch};
  request.consistency = envelope.consistency;
  // By the clock after the bytes came: never over before it is where the request came from.
  const Time now = envelope.deadline_left > 0 ? loop_.Refresh() : 0;
  const bool bounded = envelope.deadline_left > 0 && envelope.deadline_left < kNever - now;
  request.deadline = bounded ? now + envelope.deadline_left : kNever;
  request.attempt = envelope.attempt;
  request.hops = static_cast<std::uint8_t>(envelope.hops + 1);
  request.origin = {envelope.client, peer.connection->peer().node_id, 0};
  return request;
}

// Not from within: whoever is answered may be in the middle of others.
void RequestServer::WakePostponed(Peer& peer) {
  if (peer.postponed.empty() || std::exchange(peer.waking, true)) return;
  loop_.Post([this, alive = alive_, id = peer.connection->id()] {
    if (!*alive) return;
    if (Peer* found = Find(id); found != nullptr) ServePostponed(*found);
  });
}

void RequestServer::ServePostponed(Peer& peer) {
  peer.waking = false;
  share_->Refresh();
  while (!peer.postponed.empty()) {
    const bool awaited = peer.postponed.front()->IsAwaited();
    if (awaited && !peer.HasRoom(peer.postponed.front()->answer_size())) return;
    std::unique_ptr<StreamReplier> replier = std::move(peer.postponed.front());
    peer.postponed.pop_front();
    if (!awaited) continue;
    replier->Hold(peer.account, replier->answer_size());
    const api::Request request = replier->request();
    node_.Serve(request, std::move(replier));
  }
}

void RequestServer::HandleCredit(Peer& peer, const io::Frame& frame) {
  const auto it = peer.sending.find(KeyOf(frame.stream));
  if (it == peer.sending.end()) {  // a watch's, or of an answer that is complete
    if (watches_ != nullptr) watches_->OnWatchFrame(*peer.connection, frame);
    return;
  }
  if (frame.payload.size() != 4) return;
  it->second.credit += GetLe<std::uint32_t>(frame.payload.data());
  Pump(peer, it->first, it->second);
}

io::Frame RequestServer::ReplyTo(const Sending& sending) {
  io::Frame frame;
  frame.type = io::FrameType::kReply;
  frame.method = sending.method;
  frame.stream = sending.stream;
  return frame;
}

// Sends parts while the stream has credit and the socket takes them. On a congested connection, a
// reply still begins at once with a small part, which ends the receiver's request timeout.
void RequestServer::Pump(Peer& peer, std::uint64_t key, Sending& sending) {
  while (sending.credit > 0 && (!peer.congested() || (sending.first && peer.HasRoom(kPartBytes)))) {
    if (!sending.Fill()) {
      PutError(*peer.connection, ReplyTo(sending), sending.source->status(), false);
      peer.sending.erase(key);
      return;
    }
    if (sending.ready() == 0 && sending.source != nullptr) return;  // it says when there is more
    if (SendPart(peer, sending)) {
      peer.sending.erase(key);
      return;
    }
  }
}

// Whether that was the last one.
bool RequestServer::SendPart(Peer& peer, Sending& sending) {
  const bool early = peer.congested();
  if (early && sending.held.bytes() == 0)
    sending.held = Charge(peer.account, sending.buffer.size());
  const std::size_t part =
      std::min({sending.ready(), sending.credit, early ? kSmall : kPartBytesMax});
  const bool last = sending.source == nullptr && part == sending.ready();
  io::Frame frame = ReplyTo(sending);
  frame.flags =
      static_cast<std::uint8_t>((last ? 0 : io::kFlagMore) | (sending.first ? io::kFlagTotal : 0));
  std::string& out = peer.connection->BeginFrame(
      frame, part + (sending.first ? 8 : 0) + (last ? io::kReplyTailSize : 0));
  if (sending.first) PutLe<std::uint64_t>(out, sending.total);
  out.append(sending.buffer, sending.sent, part);
  sending.first = false;
  sending.sent += part;
  sending.given += part;
  sending.last_part = ++peer.parts;
  sending.credit -= part;
  if (last) {
    io::PutReplyTail(out, TailOf(sending.served));
  } else if (sending.source != nullptr) {  // a buffer that has all is not moved to its front
    sending.buffer.erase(0, std::exchange(sending.sent, 0));
  }
  return last;
}

// Looks at the answers that leave in parts, from time to time while there are any.
void RequestServer::CutSlow() {
  if (timer_ != 0) return;
  timer_ = loop_.RunAt(loop_.now() + api::Pace::kInterval, [this] {
    timer_ = 0;
    bool any = false;
    for (auto& [id, peer] : peers_) {
      for (auto it = peer->sending.begin(); it != peer->sending.end();) {
        Sending& sending = it->second;
        if (!sending.pace.TooSlow(loop_.now(), sending.given)) {
          any = true;
          ++it;
          continue;
        }
        PutError(*peer->connection, ReplyTo(sending), api::Pace::Reason(), false);
        it = peer->sending.erase(it);
      }
    }
    if (any) CutSlow();
  });
}

// The reply that has waited longest goes first, or one with a large window would starve the rest.
void RequestServer::PumpAll(Peer& peer) {
  std::vector<std::pair<std::uint64_t, std::uint64_t>> order;
  for (const auto& [key, sending] : peer.sending) {
    if (sending.credit > 0) order.emplace_back(sending.last_part, key);
  }
  std::sort(order.begin(), order.end());
  for (const auto& [last_part, key] : order) {
    if (const auto it = peer.sending.find(key); it != peer.sending.end())
      Pump(peer, key, it->second);
  }
}

void RequestServer::OnWritable(io::Connection& connection) {
  if (Peer* peer = Find(connection.id())) {
    PumpAll(*peer);
    WakePostponed(*peer);
  }
  if (watches_ != nullptr) watches_->OnWatchWritable(connection);
}

void RequestServer::OnClosed(io::Connection& connection, const Status& /*reason*/) {
  peers_.erase(connection.id());
  if (registry_ != nullptr) registry_->OnClosed(connection);
  if (rules_ != nullptr) rules_->OnClosed(connection);
  if (watches_ != nullptr) watches_->OnWatchClosed(connection);
}

void RequestServer::Broadcast(io::FrameType type, std::string_view payload, To to) {
  io::Frame frame;
  frame.type = type;
  frame.payload = payload;
  for (auto& [id, peer] : peers_) {
    if (to == To::kAll || InUse(*peer)) peer->connection->Send(frame);
  }
}

bool RequestServer::InUse(const Peer& peer) const {
  return loop_.now() - peer.asked_at < kInUseFor ||
         (watches_ != nullptr && watches_->HasWatches(*peer.connection));
}

std::size_t RequestServer::TakeMostOutstanding() {
  return std::exchange(most_outstanding_, outstanding_);
}

std::size_t RequestServer::outstanding() const {
  std::size_t count = outstanding_;
  for (const auto& [id, peer] : peers_) {
    count += peer->sending.size();
    if (peer->connection->undelivered_bytes() > kStatusBytesMax) ++count;
  }
  return count;
}

void RequestServer::Forget() {
  peers_.clear();
}

void RequestServer::CloseAll(const Status& reason) {
  std::vector<io::Connection*> connections;
  for (auto& [id, peer] : peers_) connections.push_back(peer->connection);
  for (io::Connection* connection : connections) connection->Close(reason);
}

}  // namespace coppice::links
