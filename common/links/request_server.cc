#include "common/links/request_server.h"

#include <algorithm>
#include <array>
#include <list>
#include <memory>
#include <optional>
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
#include "common/io/reservation.h"
#include "common/io/transport/envelope.h"
#include "common/io/transport/figure_frames.h"
#include "common/replica/replica_wire.h"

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
constexpr std::size_t kTurnBytes = 2U
                                   << 20;  // a reply sends this much before it yields to the others
constexpr std::size_t kSmall = 4U << 10;   // requests and answers that are not counted
constexpr std::size_t kPeerBytesMax = std::size_t{32} << 20;  // of a connection, thus of a proxy
constexpr Micros kInUseFor = 10 * kSecond;         // after a request: longer than most take
constexpr Micros kIdleAfter = 200 * kMillisecond;  // without a request, if none is unanswered
constexpr std::uint32_t kSlotsMax = 1U << 18;      // streams whose cancellation is heard
constexpr std::size_t kStatusBytesMax = 1024;      // in flight on a connection without replies

void PutError(io::Connection& connection, io::Frame frame, const Status& status,
              bool not_proposed) {
  frame.flags = io::kFlagError;
  const std::string_view message = MessageOf(status);
  std::string& out = connection.BeginFrame(frame, 2 + message.size());
  out.push_back(static_cast<char>(status.code()));
  out.push_back(not_proposed ? 1 : 0);
  out.append(message);
}

void SendHeld(io::Connection& connection, io::Frame frame) {
  frame.type = io::FrameType::kHeld;
  connection.Send(frame);
}

// More than the whole limit fits as soon as half of the limit is free.
bool Fits(std::size_t held, std::size_t bytes, std::size_t max) {
  return held + bytes <= max || held <= max / 2;
}

}  // namespace

// A reply that waits for credit, or for its own bytes: what it still has to send.
struct RequestServer::Sending {
  // Takes what one part has room for; false if the rest never comes.
  bool Fill(Budget* memory) {
    if (!buffer.empty() || source == nullptr) return true;
    using Next = api::PartSource::Next;
    auto next = Next::kMore;
    std::string bytes;
    while (next == Next::kMore && bytes.size() < kPartBytes) next = source->Take(bytes);
    if (next == Next::kLost) return false;
    if (reservation != nullptr) reservation->TryResize(std::max(bytes.capacity(), kPartBytesMax));
    buffer = SharedBytes(std::move(bytes), memory);
    if (next == Next::kEnd) {
      served = source->served();
      source = nullptr;
    }
    return true;
  }

  io::StreamId stream;
  std::uint16_t method = 0;
  std::size_t credit = io::kStreamCreditBytes;
  bool first = true;
  std::uint64_t total = 0;
  SharedBytes buffer;
  std::unique_ptr<api::PartSource> source;  // null: the buffer has all that is left
  api::Served served;
  api::Pace pace{0};
  std::uint64_t given = 0;  // bytes to the connection
  std::uint64_t place = 0;  // the lowest sends first
  Charge admitted;          // in its lane, until it has used its initial credit
  std::unique_ptr<io::Reservation> reservation;  // null unless it answers a read
};

// One connection, and the requests that came over it.
struct RequestServer::Peer {
  using Repliers = std::list<std::unique_ptr<StreamReplier>>;  // an empty deque would allocate
  // Limits the answers to reads that wait for the connection. Each size class has a lane, so
  // small ones do not queue behind lists.
  struct Lane {
    const std::shared_ptr<Account> admitted =
        std::make_shared<Account>(std::make_shared<Share>(nullptr, 0));  // not in memory yet
    Repliers postponed;
  };

  explicit Peer(const std::shared_ptr<Share>& share)
      : replies(std::make_shared<Account>(share)),
        reads(std::make_shared<Account>(share)),
        writes(std::make_shared<Account>(share)) {}
  ~Peer();
  Peer(const Peer&) = delete;
  Peer& operator=(const Peer&) = delete;

  void Await(StreamReplier& replier);
  void Cancel(io::StreamId stream);
  void GoAway() {
    owes_echo = connection->peer().connection_class == io::ConnectionClass::kRequest;
    if (owes_echo) connection->Send(io::FrameType::kGoAway, {});
  }
  Lane& LaneOf(std::size_t bytes) {
    return lanes[bytes > io::Reservation::kExemptBytes ? 1 + ByteSemaphore::ClassOf(bytes) : 0];
  }
  std::size_t queued() const {
    std::size_t count = reserving.size();
    for (const Lane& lane : lanes) count += lane.postponed.size();
    return count;
  }
  bool HasRoom(std::size_t bytes) {
    return Fits(LaneOf(bytes).admitted->held() + backlog.bytes(), bytes, replies->max());
  }
  bool congested() const { return connection->unsent_bytes() >= io::kStreamCreditBytes; }
  // Counts the unsent bytes beyond what parts alone can cause. OnWritable follows if there are any.
  void CountBacklog() {
    const std::size_t unsent = connection->unsent_bytes();
    backlog.Resize(unsent - std::min(unsent, io::kStreamCreditBytes + kPartBytesMax));
  }

  io::Connection* connection = nullptr;
  const std::shared_ptr<Account> replies;
  const std::shared_ptr<Account> reads;  // large requests
  const std::shared_ptr<Account> writes;
  Charge backlog{replies, 0};
  std::unordered_map<std::uint64_t, Sending> sending;
  std::vector<StreamReplier*> waiting;  // for their answer, by the stream's slot; null: none
  std::array<Lane, 1 + ByteSemaphore::kClasses> lanes;
  Repliers reserving;        // admitted to their lane, and waiting for memory
  std::size_t canceled = 0;  // since those of them that nobody awaits were dropped
  std::uint64_t places = 0;  // given out so far
  Time asked_at = 0;         // when the last request came
  std::uint64_t number = 0;  // spreads the idle connections' statuses over the ticks
  bool may_idle = false;     // it is a proxy
  bool told_idle = false;    // by the last status
  bool waking = false;       // ServePostponed is on its way
  bool owes_echo = false;    // of kGoAway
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
  StreamReplier(StreamReplier& other, Peer& peer)
      : server_(other.server_),
        connection_id_(other.connection_id_),
        stream_(other.stream_),
        method_(other.method_),
        kept_(std::move(other.kept_)),
        request_(other.request_),
        answer_size_(other.answer_size_),
        postponed_at_(server_.loop_.now()),
        admitted_(std::move(other.admitted_)),
        reservation_(std::move(other.reservation_)) {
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
  // The time spent waiting does not count: the sender cancels a read whose clients have left.
  const api::Request& Resume() {
    request_.deadline += std::min(server_.loop_.now() - postponed_at_, kNever - request_.deadline);
    return request_;
  }
  std::uint64_t key() const { return KeyOf(stream_); }
  std::size_t answer_size() const { return answer_size_; }
  void Hold(const std::shared_ptr<Account>& account, std::size_t bytes) {
    held_ = Charge(account, bytes);
  }

  // Enters the lane, and reserves memory. Returns false if it has to wait for that.
  bool Admit(Peer& peer) {
    admitted_ = Charge(peer.LaneOf(answer_size_).admitted, answer_size_);
    if (answer_size_ <= io::Reservation::kExemptBytes) return true;
    reservation_ =
        std::make_unique<io::Reservation>(server_.loop_, server_.share_->budget(), request_.origin);
    return reservation_->Acquire(
        answer_size_, [&server = server_, &peer] { server.WakePostponed(peer); },
        [&peer, frame = Reply(0)] { SendHeld(*peer.connection, frame); });
  }
  bool reserving() const { return reservation_ != nullptr && reservation_->waiting(); }

  bool Postpone(std::uint64_t bytes) override {
    Peer* const peer = awaited_ ? server_.Find(connection_id_) : nullptr;
    if (peer == nullptr || admitted_.bytes() > 0) return false;
    held_ = Charge();
    if (!api::OnlyReads(request_.method, request_.bytes)) return false;
    answer_size_ = std::min<std::uint64_t>(bytes, io::Reservation::kWholeBytesMax);
    peer->CountBacklog();
    Peer::Repliers& postponed = peer->LaneOf(answer_size_).postponed;
    const bool has_room = postponed.empty() && peer->HasRoom(answer_size_);
    if (has_room && Admit(*peer)) return false;
    TakePeer();
    (has_room ? peer->reserving : postponed)
        .push_back(std::make_unique<StreamReplier>(*this, *peer));
    return true;
  }

  // Its bytes still count against the memory budget, but no longer against its connection.
  void OnHeld() override {
    if (held_.bytes() == 0) return;  // a small write has no place in its sender's window either
    Hold(std::make_shared<Account>(server_.share_), held_.bytes());
    TellHeld();
  }
  Time ExtendDeadline() override {
    TellHeld();
    return 0;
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
    if (Postpone(total)) return;
    if (reservation_ != nullptr) reservation_->Shrink(io::Reservation::kStreamBytes);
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
    source->ChargeTo(Charge(peer->replies, 0));
    sending.source = std::move(source);
    server_.Pump(*peer, KeyOf(stream_), sending);
  }

  void Fail(const Status& status) override { SendError(status, false); }
  void FailNotProposed(const Status& status) override { SendError(status, true); }

 private:
  void TellHeld() {
    Peer* const peer = awaited_ ? server_.Find(connection_id_) : nullptr;
    if (peer != nullptr) SendHeld(*peer->connection, Reply(0));
  }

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
    sending.place = ++peer.places;
    sending.admitted = std::move(admitted_);
    sending.reservation = std::move(reservation_);
    server_.CutSlow();
    if (sending.reservation == nullptr) return sending;
    sending.reservation->EvictIfStalled(
        [&peer, &sending] {
          const bool unread = sending.credit == 0 && !peer.congested();
          return unread ? std::optional(sending.given) : std::nullopt;
        },
        [&peer, key = key()](const Status& status) { Abort(peer, key, status); });
    return sending;
  }

  void Large(Peer& peer, std::span<const std::string_view> pieces, std::size_t size,
             const api::Served& served) {
    Sending& sending = Begin(peer, size);
    sending.served = served;
    std::string whole;
    whole.reserve(size);
    for (const std::string_view piece : pieces) whole.append(piece);
    sending.buffer = SharedBytes(std::move(whole), server_.share_->budget());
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
  Time postponed_at_ = 0;
  Charge held_;
  Charge admitted_;
  std::unique_ptr<io::Reservation> reservation_;
};

// Requests that the node still has outlive the connection.
RequestServer::Peer::~Peer() {
  for (const Lane& lane : lanes) lane.admitted->SetOnLess(nullptr);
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
  if (++canceled < queued() / 2) return;
  canceled = 0;
  const auto gone = [](const auto& replier) { return !replier->IsAwaited(); };
  for (Lane& lane : lanes) std::erase_if(lane.postponed, gone);
  std::erase_if(reserving, gone);
}

RequestServer::RequestServer(io::Loop& loop, api::Node& node, WatchServer* watches, Budget* memory)
    : loop_(loop),
      node_(node),
      watches_(watches),
      share_(std::make_shared<Share>(memory, kPeerBytesMax)) {}

RequestServer::~RequestServer() {
  *alive_ = false;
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
  for (const Peer::Lane& lane : peer->lanes) {
    lane.admitted->SetOnLess([this, &peer = *peer] { WakePostponed(peer); });
  }
  peer->connection = &connection;
  peer->number = opened_++;
  peer->may_idle = connection.peer().role == NodeRole::kProxy;
  if (going_away_) peer->GoAway();  // before the greeting, which lets the peer send
  peers_.emplace(connection.id(), std::move(peer));
  if (greet_) greet_(connection);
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
    case io::FrameType::kGoAway:
      peer->owes_echo = false;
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
    const std::shared_ptr<Account>& account = read ? peer.reads : peer.writes;
    if (!Fits(account->held(), bytes.size(), account->max())) {
      return replier->FailNotProposed(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
    }
    replier->Hold(account, 2 * bytes.size());  // and the command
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
  request.hops = static_cast<std::uint8_t>(envelope.hops + 1);
  request.pacing = envelope.pacing;
  request.origin = {envelope.client, peer.connection->peer().node_id, 0};
  request.first_origin = {envelope.address_high, envelope.address_low, envelope.port};
  return request;
}

// Not from within: whoever is answered may be in the middle of others.
void RequestServer::WakePostponed(Peer& peer) {
  if (peer.queued() == 0 || std::exchange(peer.waking, true)) return;
  loop_.Post([this, alive = alive_, id = peer.connection->id()] {
    if (!*alive) return;
    if (Peer* found = Find(id); found != nullptr) ServePostponed(*found);
  });
}

void RequestServer::ServePostponed(Peer& peer) {
  peer.waking = false;
  share_->Refresh();
  for (std::unique_ptr<StreamReplier>& replier : std::exchange(peer.reserving, {})) {
    ServeAgain(peer, std::move(replier));
  }
  peer.CountBacklog();
  for (Peer::Lane& lane : peer.lanes) {
    while (!lane.postponed.empty() && peer.HasRoom(lane.postponed.front()->answer_size())) {
      std::unique_ptr<StreamReplier> replier = std::move(lane.postponed.front());
      lane.postponed.pop_front();
      if (!replier->IsAwaited()) continue;
      replier->Admit(peer);
      ServeAgain(peer, std::move(replier));
    }
  }
}

void RequestServer::ServeAgain(Peer& peer, std::unique_ptr<StreamReplier> replier) {
  if (!replier->IsAwaited()) return;
  if (replier->reserving()) return peer.reserving.push_back(std::move(replier));
  const api::Request request = replier->Resume();
  node_.Serve(request, std::move(replier));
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

void RequestServer::Abort(Peer& peer, std::uint64_t key, const Status& status) {
  PutError(*peer.connection, ReplyTo(peer.sending.at(key)), status, false);
  peer.sending.erase(key);
}

// Sends parts while the stream has credit and the socket takes them.
void RequestServer::Pump(Peer& peer, std::uint64_t key, Sending& sending) {
  while (sending.credit > 0 && !peer.congested()) {
    if (!sending.Fill(share_->budget())) return Abort(peer, key, sending.source->status());
    if (sending.buffer.empty() && sending.source != nullptr) return;  // it says when there is more
    if (SendPart(peer, sending)) {
      peer.sending.erase(key);
      return;
    }
  }
}

// Whether that was the last one.
bool RequestServer::SendPart(Peer& peer, Sending& sending) {
  const std::size_t part = std::min({sending.buffer.size(), sending.credit, kPartBytesMax});
  const bool last = sending.source == nullptr && part == sending.buffer.size();
  io::Frame frame = ReplyTo(sending);
  frame.flags =
      static_cast<std::uint8_t>((last ? 0 : io::kFlagMore) | (sending.first ? io::kFlagTotal : 0));
  std::string& out = peer.connection->BeginFrame(
      frame, part + (sending.first ? 8 : 0) + (last ? io::kReplyTailSize : 0));
  if (sending.first) PutLe<std::uint64_t>(out, sending.total);
  out.append(sending.buffer.view().substr(0, part));
  if (last) io::PutReplyTail(out, TailOf(sending.served));
  sending.first = false;
  sending.buffer.RemovePrefix(part);
  if (sending.given % kTurnBytes + part >= kTurnBytes) sending.place = ++peer.places;
  sending.given += part;
  sending.credit -= part;
  // From here on its client sets the pace, and a slow one must not fill the lane.
  if (sending.given >= io::kStreamCreditBytes) sending.admitted = Charge();
  return last;
}

// Looks at the answers that leave in parts, from time to time while there are any.
void RequestServer::CutSlow() {
  if (timer_.pending()) return;
  timer_.At(loop_.now() + api::Pace::kInterval, [this] {
    bool any = false;
    for (auto& [id, peer] : peers_) {
      for (auto it = peer->sending.begin(); it != peer->sending.end();) {
        auto& [key, sending] = *it++;
        // Waiting for the connection is not the client's fault.
        if (sending.credit > 0 && peer->congested()) sending.pace = api::Pace(loop_.now());
        if (sending.pace.TooSlow(loop_.now(), sending.given))
          Abort(*peer, key, api::Pace::Reason());
      }
      any = any || !peer->sending.empty();
    }
    if (any) CutSlow();
  });
}

// The oldest reply finishes first, unless it is so long that it would starve the rest.
void RequestServer::PumpAll(Peer& peer) {
  std::vector<std::pair<std::uint64_t, std::uint64_t>> order;
  for (const auto& [key, sending] : peer.sending) {
    if (sending.credit > 0) order.emplace_back(sending.place, key);
  }
  std::sort(order.begin(), order.end());
  for (const auto& [place, key] : order) {
    if (const auto it = peer.sending.find(key); it != peer.sending.end())
      Pump(peer, key, it->second);
  }
}

void RequestServer::OnWritable(io::Connection& connection) {
  if (Peer* peer = Find(connection.id())) {
    peer->CountBacklog();
    WakePostponed(*peer);
    PumpAll(*peer);
  }
  if (watches_ != nullptr) watches_->OnWatchWritable(connection);
}

void RequestServer::OnClosed(io::Connection& connection, const Status& /*reason*/) {
  peers_.erase(connection.id());
  if (registry_ != nullptr) registry_->OnClosed(connection);
  if (rules_ != nullptr) rules_->OnClosed(connection);
  if (watches_ != nullptr) watches_->OnWatchClosed(connection);
}

void RequestServer::SendStatus(replica::NodeState state, To to, bool crowded) {
  constexpr std::uint64_t kUnusedTicks = replica::kStatusInterval / kStatusTick;
  constexpr std::uint64_t kIdleTicks = replica::kIdleStatusInterval / kStatusTick;
  const std::string usual = replica::EncodeNodeState(state);
  // Proxies route to a node that is not ready by its exact staleness.
  state.idle = crowded && state.ready;
  const std::string when_idle = state.idle ? replica::EncodeNodeState(state) : std::string();
  const std::uint64_t before = status_tick_;
  if (to == To::kDue) status_tick_ = static_cast<std::uint64_t>(loop_.now() / kStatusTick);
  const auto passed = [&](std::uint64_t ticks, std::uint64_t phase) {
    return (status_tick_ + phase) / ticks != (before + phase) / ticks;
  };
  for (auto& [id, peer] : peers_) {
    const bool idle = state.idle && IsIdle(*peer);
    const bool due = idle ? passed(kIdleTicks, peer->number) : passed(kUnusedTicks, 0);
    const bool changed = std::exchange(peer->told_idle, idle) != idle;
    if (to == To::kAll || changed || due || (!idle && InUse(*peer))) {
      peer->connection->Send(io::FrameType::kNodeState, idle ? when_idle : usual);
    }
  }
}

void RequestServer::GoAway() {
  going_away_ = true;
  for (auto& [id, peer] : peers_) peer->GoAway();
}

bool RequestServer::InUse() const {
  return outstanding_ > 0 ||
         std::ranges::any_of(peers_, [this](const auto& each) { return InUse(*each.second); });
}

bool RequestServer::InUse(const Peer& peer) const {
  return loop_.now() - peer.asked_at < kInUseFor ||
         (watches_ != nullptr && watches_->HasWatches(*peer.connection));
}

bool RequestServer::IsIdle(const Peer& peer) const {
  const auto unanswered = [](const StreamReplier* replier) { return replier != nullptr; };
  return peer.may_idle && loop_.now() - peer.asked_at >= kIdleAfter && peer.sending.empty() &&
         std::none_of(peer.waiting.begin(), peer.waiting.end(), unanswered) &&
         (watches_ == nullptr || !watches_->HasWatches(*peer.connection));
}

std::size_t RequestServer::TakeMostOutstanding() {
  return std::exchange(most_outstanding_, outstanding_);
}

std::size_t RequestServer::outstanding() const {
  std::size_t count = outstanding_;
  for (const auto& [id, peer] : peers_) {
    count += peer->sending.size();
    if (peer->owes_echo || peer->connection->undelivered_bytes() > kStatusBytesMax) ++count;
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
