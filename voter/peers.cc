#include "voter/peers.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/base/mutant.h"

namespace coppice::voter {
namespace {

constexpr Micros kRedialStranger = 5 * kSecond;  // one of another cluster, or release
// More than this unsent: the peer does not keep up, and what is sent now would only be late.
constexpr std::size_t kUnsentMax = 16U << 20;
constexpr std::size_t kPeersMax = 200;  // that have dialed this voter; members always may

}  // namespace

class Peers::Outgoing final : public links::Link::Observer {
 public:
  Outgoing(Peers& peers, PeerAddress address)
      : peers_(peers),
        address_(std::move(address)),
        link_(std::in_place, peers.turns_.loop(), peers.transport_,
              address_.LinkFor(io::ConnectionClass::kRaft), *this, Rng(peers.rng_.Next())) {}

  void Dial() {
    if (link_) link_->Start();
  }
  void Stop() { link_.reset(); }

  void OnUp(links::Link& link, io::Connection& connection) override {
    greeted_ = false;
    ++peers_.changes_;
    const std::uint64_t boot = connection.peer().boot_nonce;
    if (boot_nonce_ != 0 && boot != boot_nonce_) peers_.Arrived(raft::PeerGone{address_.id});
    boot_nonce_ = boot;
    if (connection.peer().node_id != address_.id.value()) {
      COPPICE_LOG(kError, "{}:{} is not the expected voter {}: its ID is {:x}", address_.host,
                  address_.port, address_.name, connection.peer().node_id);
      return connection.Close(
          MakeStatus(StatusCode::kFailedPrecondition, "not the expected voter"));
    }
    // One that was alone when the cluster began asks nobody before it starts with an empty disk.
    if (!Recognize(peers_.directories_, connection)) ++peers_.changes_;
    peers_.SendClock(link.connection(), address_.id);
  }
  void OnFrame(links::Link& link, const io::Frame& frame) override {
    // From one that does not know where to dial this voter.
    if (frame.type == io::FrameType::kRaft || ReadReceipt(frame)) {
      return peers_.Take(address_.id, frame, *link.connection());
    }
    const auto known_as = ReadKnownAs(frame);
    if (!known_as) return;
    greeted_ = ListensToUs(*known_as);
    // An immediate redial shows whether the process is gone, which starts an election early.
    link.RedialAfter(greeted_ ? 0 : links::Link::kPauseMax);
  }
  void OnDown(links::Link& /*link*/, const Status& reason) override {
    ++peers_.changes_;
    was_connected_ = true;
    if (!greeted_) return Complain(reason);
    COPPICE_LOG(kInfo, "lost the connection to voter {}: {}", address_.name, MessageOf(reason));
  }
  void OnFailed(links::Link& link, const Status& reason) override {
    if (reason.code() == StatusCode::kFailedPrecondition) link.RedialAfter(kRedialStranger);
    if (!link.refused()) return Complain(reason);
    if (std::exchange(was_connected_, false)) peers_.Arrived(raft::PeerGone{address_.id});
  }

  void Send(raft::Message message) {
    peers_.SendOver(connection(), address_.id, std::move(message));
  }
  Micros round_trip() const { return connected() ? connection()->round_trip() : 0; }
  io::Connection* connection() const { return link_ ? link_->connection() : nullptr; }
  bool connected() const { return connection() != nullptr; }
  // Whether connected() has changed since the last call.
  bool SampleChange() { return std::exchange(sampled_connected_, connected()) != connected(); }
  const PeerAddress& address() const { return address_; }

 private:
  // This voter was admitted with its directory: that another one is known can only be where more
  // voters have lost their disks than may.
  bool ListensToUs(std::uint64_t known_as) {
    if (known_as == peers_.directories_.own()) return true;
    if (known_as == kRemovedVoter) {
      peers_.removed_ = true;
      peers_.turns_.Now();
      return false;
    }
    COPPICE_LOG(
        kError,
        "voter {} knows this voter by another data directory and does not listen to it: one "
        "of the two belongs to an earlier cluster at these addresses",
        address_.name);
    return false;
  }

  void Complain(const Status& reason) {
    if (MessageOf(reason) == last_failure_) return;
    last_failure_ = MessageOf(reason);
    COPPICE_LOG(kWarn, "cannot connect to voter {}: {}", address_.name, last_failure_);
  }

  Peers& peers_;
  const PeerAddress address_;
  std::uint64_t boot_nonce_ = 0;
  bool greeted_ = false;  // the peer listens to this connection
  bool was_connected_ = false;
  bool sampled_connected_ = false;
  std::string last_failure_;
  std::optional<links::Link> link_;  // empty once stopped
};

class Peers::Incoming final : public io::ConnectionHandler {
 public:
  Incoming(Peers& peers, NodeId id) : peers_(peers), id_(id) {}

  void OnOpen(io::Connection& connection) override {
    connection_ = &connection;
    Greet(peers_.directories_, connection);
    if (peers_.directories_.in_doubt()) peers_.turns_.Now();  // ends the process
  }
  void OnFrame(io::Connection& connection, const io::Frame& frame) override {
    if (const auto known_as = ReadKnownAs(frame)) {
      peers_.forgetful_ = peers_.forgetful_ || *known_as != peers_.directories_.own();
      return peers_.turns_.Now();
    }
    // The peer may have dialed several addresses, and closed the connection that opened last.
    if (connection_ == nullptr) connection_ = &connection;
    peers_.Take(id_, frame, connection);
  }
  void OnPartialFrame(io::Connection& /*connection*/) override {
    peers_.Arrived(raft::Receiving{id_});
  }
  void OnClosed(io::Connection& connection, const Status& /*reason*/) override {
    if (connection_ == &connection) connection_ = nullptr;
  }

  void Send(raft::Message message) { peers_.SendOver(connection_, id_, std::move(message)); }
  io::Connection* connection() const { return connection_; }
  void SayRemoved() {
    if (connection_ != nullptr) TellRemoved(*connection_);
  }

 private:
  Peers& peers_;
  const NodeId id_;
  io::Connection* connection_ = nullptr;  // the last one that was dialed
};

// Hears of connections from voters that were removed.
class Peers::Farewell final : public io::ConnectionHandler {
 public:
  void OnOpen(io::Connection& connection) override { TellRemoved(connection); }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& /*frame*/) override {}
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override {}
};

Peers::Peers(io::Turns& turns, io::Transport& transport, std::vector<PeerAddress> peers,
             Directories& directories, const Clock& clock, Rng rng)
    : turns_(turns),
      transport_(transport),
      directories_(directories),
      clock_(clock),
      rng_(rng),
      farewell_(std::make_unique<Farewell>()) {
  SetMembers(peers);
}

Peers::~Peers() = default;

void Peers::AddMetrics(metrics::Registry& registry) {
  metrics_.emplace(registry);
  for (const auto& [id, peer] : outgoing_) metrics_->AddMember(id);
  registry.AddGauge("coppice_peers_unreachable", "Members that this voter has no connection to", {},
                    [this] { return static_cast<double>(unreachable_.load()); });
}

void Peers::Sample(Time now, const std::function<void(NodeId, bool)>& on_change) {
  std::size_t unreachable = 0;
  for (const auto& [id, peer] : outgoing_) {
    if (!peer->connected()) ++unreachable;
    SendClock(peer->connection(), id);
    if (peer->SampleChange()) on_change(id, peer->connected());
    if (metrics_) metrics_->NetworkRoundTrip(now, id, peer->round_trip());
  }
  unreachable_ = unreachable;
}

void Peers::SendOver(io::Connection* connection, NodeId to, raft::Message message) {
  if (connection == nullptr || connection->unsent_bytes() > kUnsentMax) {
    if (metrics_) metrics_->Dropped(to);
    return;
  }
  const std::size_t size = raft::EncodedSize(message);
  if (metrics_) metrics_->Sent(turns_.loop().now(), to, message, size);
  io::Frame frame;
  frame.type = io::FrameType::kRaft;
  connection->SendEncoded(frame, size, [size, message = std::move(message)](std::string& out) {
    out.reserve(out.size() + size);
    raft::EncodeMessageTo(message, out);
  });
}

void Peers::SendClock(io::Connection* connection, NodeId to) {
  if (connection == nullptr || connection->unsent_bytes() > kUnsentMax) return;
  connection->Send(io::FrameType::kClock, clocks_.Encode(clock_.Now(), clock_.UnixMicros(), to));
}

void Peers::ClaimReopen() {
  for (const auto& [id, peer] : outgoing_) {
    if (peer->connected() && peer->connection()->unsent_bytes() <= kUnsentMax) {
      peer->connection()->Send(io::FrameType::kClock, /*payload=*/{});
    }
  }
}

void Peers::Arrived(raft::Input input) {
  arrived_.push_back(std::move(input));
  turns_.Now();
}

void Peers::Take(NodeId from, const io::Frame& frame, io::Connection& connection) {
  if (frame.type == io::FrameType::kClock) {
    if (const auto peer = outgoing_.find(from); peer != outgoing_.end()) {
      clocks_.Received(clock_.Now(), from, frame.payload, peer->second->round_trip());
      heard_.push_back({from, /*claims=*/frame.payload.empty()});
    }
    return;
  }
  if (const auto receipt = ReadReceipt(frame)) {
    receipt_ = receipt;
    return turns_.Now();
  }
  raft::Message message;
  if (frame.type != io::FrameType::kRaft || !raft::DecodeMessage(frame.payload, message)) {
    COPPICE_LOG(kError, "voter {:x} sent a malformed Raft message", from.value());
    return connection.Close(MakeStatus(StatusCode::kDataLoss, "malformed Raft message"));
  }
  if (metrics_) metrics_->Received(turns_.loop().wake_time(), from, message, frame.payload.size());
  Arrived(raft::Received{from, std::move(message)});
}

void Peers::SetRemoved(const std::vector<NodeId>& removed) {
  if (COPPICE_MUTANT(kHearRemoved)) return;
  removed_members_ = removed;
  for (const NodeId id : removed) {
    if (const auto it = incoming_.find(id); it != incoming_.end()) it->second->SayRemoved();
  }
}

void Peers::SetMembers(const std::vector<PeerAddress>& peers) {
  for (auto it = outgoing_.begin(); it != outgoing_.end();) {
    const bool stays = std::find(peers.begin(), peers.end(), it->second->address()) != peers.end();
    if (!stays) clocks_.Forget(it->first);
    it = stays ? std::next(it) : outgoing_.erase(it);
  }
  for (const PeerAddress& peer : peers) {
    if (outgoing_.contains(peer.id)) continue;
    const auto added = outgoing_.emplace(peer.id, std::make_unique<Outgoing>(*this, peer)).first;
    if (metrics_) metrics_->AddMember(peer.id);
    if (started_) added->second->Dial();
  }
  ++changes_;
}

void Peers::Start() {
  started_ = true;
  for (auto& [id, peer] : outgoing_) peer->Dial();
}

void Peers::Stop() {
  for (auto& [id, peer] : outgoing_) peer->Stop();
  ++changes_;
}

void Peers::Send(NodeId to, raft::Message message) {
  if (const auto it = outgoing_.find(to); it != outgoing_.end())
    return it->second->Send(std::move(message));
  if (const auto it = incoming_.find(to); it != incoming_.end())
    it->second->Send(std::move(message));
}

// A peer has dialed no connection if its log does not know this voter yet.
void Peers::Send(NodeId to, const Receipt& receipt) {
  io::Connection* connection = incoming_.contains(to) ? incoming_.at(to)->connection() : nullptr;
  if (connection == nullptr && Connected(to)) connection = outgoing_.at(to)->connection();
  if (connection != nullptr && connection->unsent_bytes() <= kUnsentMax)
    SendReceipt(receipt, *connection);
}

io::ConnectionHandler* Peers::AcceptFrom(NodeId peer) {
  const bool removed =
      std::find(removed_members_.begin(), removed_members_.end(), peer) != removed_members_.end();
  if (removed) return farewell_.get();
  const bool known = outgoing_.contains(peer) || incoming_.contains(peer);
  if (!known && incoming_.size() >= kPeersMax) return nullptr;
  std::unique_ptr<Incoming>& incoming = incoming_[peer];
  if (incoming == nullptr) incoming = std::make_unique<Incoming>(*this, peer);
  return incoming.get();
}

bool Peers::Connected(NodeId peer) const {
  const auto it = outgoing_.find(peer);
  return it != outgoing_.end() && it->second->connected();
}

}  // namespace coppice::voter
