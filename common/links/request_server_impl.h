#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/pace.h"
#include "common/api/wire/parse.h"
#include "common/base/recycled.h"
#include "common/base/version.h"
#include "common/io/transport/envelope.h"
#include "common/links/request_server.h"

// What a RequestServer keeps of its connections and their requests: for request_server.cc alone.
// Thread: the server's loop's.
namespace coppice::links {

inline std::uint64_t KeyOf(io::StreamId stream) {
  return static_cast<std::uint64_t>(stream.generation) << 32 | stream.slot;
}

inline io::ReplyTail TailOf(const api::Served& served) {
  io::ReplyTail tail;
  tail.served_by = served.by.value();
  tail.mode = static_cast<std::uint8_t>(served.mode);
  tail.compact_revision = served.compact_revision;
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
constexpr MinorVersion kHeldFrameVersion = 5;

inline void PutError(io::Connection& connection, io::Frame frame, const Status& status,
                     bool not_proposed) {
  frame.flags = io::kFlagError;
  const std::string_view message = MessageOf(status);
  std::string& out = connection.BeginFrame(frame, 2 + message.size());
  out.push_back(static_cast<char>(status.code()));
  out.push_back(not_proposed ? 1 : 0);
  out.append(message);
}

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
      : account(std::make_shared<Account>(std::move(share))) {}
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

  io::Connection* connection = nullptr;
  const std::shared_ptr<Account> account;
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

}  // namespace coppice::links
