#include "common/links/lineage_transport.h"

#include <fmt/format.h>

#include <optional>
#include <string_view>
#include <utility>

#include "common/base/mutant.h"
#include "common/io/timer.h"

namespace coppice::links {
namespace {

constexpr Micros kLineageTimeout = 5 * kSecond;  // as for the Hello
// Longer than any dialer waits for a node that does not serve it.
constexpr Micros kEndedEarlyWithin = 30 * kSecond;
constexpr std::size_t kRotationsMax = 4096;

}  // namespace

// Dialed passes a connection's events on for as long as the peer's lineage is compatible.
class LineageTransport::Dialed final : public io::ConnectionHandler {
 public:
  Dialed(LineageTransport& transport, io::ConnectionHandler& handler, OnFailure on_failure)
      : transport_(transport), handler_(handler), on_failure_(std::move(on_failure)) {}

  void RotateIfEndedEarly(Route route, std::size_t rotation) {
    route_ = std::move(route);
    rotation_ = rotation;
  }

  void OnOpen(io::Connection& connection) override {
    const io::Hello& peer = connection.peer();
    const bool same_cluster = transport_.own_.cluster_id() == peer.cluster_id;
    if (same_cluster) transport_.own_.SetForcedFrom(peer.replaced_cluster);
    opened_at_ = transport_.loop_.now();
    checks_ = transport_.Covers(peer) && same_cluster;
    if (is_proxy() && COPPICE_MUTANT(kProxyIgnoresHistory)) checks_ = false;
    if (!is_proxy() && COPPICE_MUTANT(kLearnerIgnoresHistory)) checks_ = false;
    // A snapshot counts as relayed, so that the entries spooled for it are of the same history.
    const bool has_replies = peer.connection_class == io::ConnectionClass::kRequest ||
                             (checks_ && peer.connection_class == io::ConnectionClass::kSnapshot);
    relays_ = !is_proxy() && has_replies &&
              (transport_.role_ == NodeRole::kLearner || peer.role == NodeRole::kVoter);
    if (!checks_) return Open(connection);
    timer_.At(transport_.loop_.Refresh() + kLineageTimeout, [&connection] {
      Refuse(connection, StatusCode::kUnavailable, "did not identify its history within 5 s");
    });
  }

  void OnFrame(io::Connection& connection, const io::Frame& frame) override {
    if (frame.type == io::FrameType::kLineage) return OnLineage(connection, frame.payload);
    // A node may since have taken entries from elsewhere. A proxy has adopted the peer's lineage,
    // so nothing that it adds later contradicts that.
    if (!is_proxy() && checks_ && checked_ != transport_.own_.version() && !Check(connection)) {
      return;
    }
    if (relays_) BeforeRelaying(frame);
    if (open_) handler_.OnFrame(connection, frame);
  }

  void OnPartialFrame(io::Connection& connection) override {
    if (open_) handler_.OnPartialFrame(connection);
  }
  void OnWritable(io::Connection& connection) override {
    if (open_) handler_.OnWritable(connection);
  }

  void OnClosed(io::Connection& connection, const Status& reason) override {
    if (route_ && transport_.loop_.now() - opened_at_ < kEndedEarlyWithin) {
      if (transport_.rotations_.size() >= kRotationsMax) transport_.rotations_.clear();
      transport_.rotations_[*route_] = rotation_ + 1;
    }
    if (!open_) return Fail({reason});
    const auto self = transport_.handlers_.extract(this);
    timer_.Cancel();
    handler_.OnClosed(connection, reason);
  }

  void Fail(const io::DialFailure& failure) {
    const auto self = transport_.handlers_.extract(this);
    timer_.Cancel();
    on_failure_(failure);
  }

 private:
  bool is_proxy() const { return transport_.role_ == NodeRole::kProxy; }

  void Open(io::Connection& connection) {
    open_ = true;
    timer_.Cancel();
    handler_.OnOpen(connection);
  }

  void OnLineage(io::Connection& connection, std::string_view payload) {
    if (!checks_ && !relays_) return;
    if (!replica::DecodeLineage(payload, peer_.lineage)) {
      return Refuse(connection, StatusCode::kDataLoss, "sent a malformed lineage");
    }
    if (checks_ && Check(connection) && !open_) Open(connection);
  }

  // A node that lags may fit two histories. Whoever gets the reply must learn which one it is from.
  void BeforeRelaying(const io::Frame& frame) {
    if (frame.type != io::FrameType::kReply || (frame.flags & io::kFlagError) != 0) return;
    if (relayed_ == peer_.lineage.terms) return;
    relayed_ = peer_.lineage.terms;
    transport_.own_.AddTermsOf(peer_.lineage);
  }

  bool Check(io::Connection& connection) {
    checked_ = transport_.own_.version();
    const OwnLineage::Verdict verdict = transport_.own_.Check(peer_, /*adopt=*/is_proxy());
    if (verdict == OwnLineage::Verdict::kForeign) {
      Refuse(connection, StatusCode::kFailedPrecondition,
             "has another history: the voters were recreated, restored or rolled back");
    } else if (verdict == OwnLineage::Verdict::kUnverifiable) {
      Refuse(connection, StatusCode::kUnavailable, "is far behind, or has another history");
    }
    return verdict == OwnLineage::Verdict::kCompatible;
  }

  static void Refuse(io::Connection& connection, StatusCode code, std::string_view why) {
    const io::Hello& peer = connection.peer();
    connection.Close(
        MakeStatus(code, fmt::format("{} {:x} {}", NameOf(peer.role), peer.node_id, why)));
  }

  LineageTransport& transport_;
  io::ConnectionHandler& handler_;
  const OnFailure on_failure_;
  std::optional<Route> route_;
  std::size_t rotation_ = 0;
  Time opened_at_ = 0;
  OwnLineage::Peer peer_;
  replica::TermStartsPtr relayed_;  // the peer's terms at its last reply
  std::uint64_t checked_ = 0;       // the own lineage's version at the last check
  bool checks_ = false;
  bool relays_ = false;  // this node may pass the peer's replies on
  bool open_ = false;    // the handler has got OnOpen
  io::Timer timer_{transport_.loop_};
};

// Accepted stands in for a connection, to put the lineage ahead of what its handler sends.
class LineageTransport::Accepted final : public io::ConnectionHandler, public io::Connection {
 public:
  Accepted(LineageTransport& transport, io::ConnectionHandler& handler)
      : transport_(transport), handler_(handler) {}

  void OnOpen(io::Connection& connection) override {
    connection_ = &connection;
    id_ = connection.id();
    SendLineage();
    handler_.OnOpen(*this);
  }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& frame) override {
    handler_.OnFrame(*this, frame);
  }
  void OnPartialFrame(io::Connection& /*connection*/) override { handler_.OnPartialFrame(*this); }
  void OnWritable(io::Connection& /*connection*/) override { handler_.OnWritable(*this); }
  void OnClosed(io::Connection& /*connection*/, const Status& reason) override {
    const auto self = transport_.handlers_.extract(this);
    handler_.OnClosed(*this, reason);
  }

  std::string& BeginFrame(const io::Frame& frame, std::size_t payload_size) override {
    if (sent_version_ != transport_.own_.version()) SendLineage();
    return connection_->BeginFrame(frame, payload_size);
  }
  const io::Hello& peer() const override { return connection_->peer(); }
  void SendEncoded(const io::Frame& frame, std::size_t payload_size, Encode&& encode) override {
    if (sent_version_ != transport_.own_.version()) SendLineage();
    connection_->SendEncoded(frame, payload_size, std::move(encode));
  }
  std::size_t unsent_bytes() const override { return connection_->unsent_bytes(); }
  std::size_t undelivered_bytes() const override { return connection_->undelivered_bytes(); }
  void Close(const Status& reason) override { connection_->Close(reason); }
  std::uint64_t id() const override { return id_; }
  std::string local_host() const override { return connection_->local_host(); }
  Micros round_trip() override { return connection_->round_trip(); }

 private:
  void SendLineage() {
    sent_version_ = transport_.own_.version();
    replica::Lineage lineage = transport_.own_.Get();
    const std::string payload = replica::EncodeLineage(lineage, sent_terms_.get());
    sent_terms_ = std::move(lineage.terms);
    connection_->Send(io::FrameType::kLineage, payload);
  }

  LineageTransport& transport_;
  io::ConnectionHandler& handler_;
  io::Connection* connection_ = nullptr;
  std::uint64_t id_ = 0;
  std::uint64_t sent_version_ = 0;
  replica::TermStartsPtr sent_terms_;
};

LineageTransport::LineageTransport(io::Loop& loop, OwnLineage& own, NodeRole role,
                                   const MakeTransport& make, io::Accept accept)
    : loop_(loop),
      own_(own),
      role_(role),
      accept_(std::move(accept)),
      inner_(make([this](const io::Hello& peer) { return Accept(peer); })) {}

LineageTransport::~LineageTransport() = default;

bool LineageTransport::Covers(const io::Hello& peer) const {
  return (peer.features & io::kFeatureLineage) != 0 &&
         (role_ != NodeRole::kVoter || peer.role != NodeRole::kVoter);
}

io::ConnectionHandler* LineageTransport::Accept(const io::Hello& peer) {
  io::ConnectionHandler* const handler = accept_ ? accept_(peer) : nullptr;
  const bool may_relay = (peer.features & io::kFeatureLineage) != 0 &&
                         peer.connection_class == io::ConnectionClass::kRequest;
  if (handler == nullptr || !(Covers(peer) || may_relay)) return handler;
  auto owned = std::make_unique<Accepted>(*this, *handler);
  Accepted* const accepted = owned.get();
  handlers_.emplace(accepted, std::move(owned));
  return accepted;
}

void LineageTransport::Dial(const std::string& host, std::uint16_t port,
                            io::ConnectionClass connection_class, io::ConnectionHandler& handler,
                            OnFailure on_failure) {
  DialAny({.addresses = {io::HostPort{host, port}}}, connection_class, handler,
          std::move(on_failure));
}

void LineageTransport::DialAny(const io::Destination& destination,
                               io::ConnectionClass connection_class, io::ConnectionHandler& handler,
                               OnFailure on_failure) {
  auto owned = std::make_unique<Dialed>(*this, handler, std::move(on_failure));
  Dialed* const dialed = owned.get();
  handlers_.emplace(dialed, std::move(owned));
  const io::HostPort& first = destination.addresses.front();
  Route route{first.host, first.port, connection_class};
  io::Destination rotated = destination;
  if (const auto it = rotations_.find(route); it != rotations_.end()) rotated.rotation = it->second;
  if (destination.node_id == 0) dialed->RotateIfEndedEarly(std::move(route), rotated.rotation);
  inner_->DialAny(rotated, connection_class, *dialed,
                  [dialed](const io::DialFailure& failure) { dialed->Fail(failure); });
}

}  // namespace coppice::links
