#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "common/api/node.h"
#include "common/base/account.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/io/transport/envelope.h"
#include "common/io/transport/transport.h"
#include "common/links/registry_sender.h"
#include "common/links/rules_sender.h"

namespace coppice::replica {
struct NodeState;
}
namespace coppice::trace {
class Tracer;
}

namespace coppice::links {

// WatchServer handles the watches that proxies open over a request connection (frames 80 to 85).
class WatchServer {
 public:
  virtual ~WatchServer() = default;
  virtual void OnWatchFrame(io::Connection& connection, const io::Frame& frame) = 0;
  virtual void OnWatchWritable(io::Connection& connection) = 0;
  virtual void OnWatchClosed(io::Connection& connection) = 0;
  // Whether the connection has opened any watch.
  virtual bool HasWatches(const io::Connection& connection) const = 0;
};

// RequestServer takes requests that other processes forward to this io loop, has the node serve
// them, and sends the answers back. A reply larger than its stream's credit leaves in parts as
// credit comes (io::kStreamCreditBytes before the first), and is cut if that takes too long
// (api::Pace). What the other end cancels is not awaited any more. What each connection makes this
// process hold is counted: beyond what there is room for, requests are refused, and a read whose
// answer finds none is done again once there is. Outlives the connections and every replier.
// Thread: its loop's.
class RequestServer final : public io::ConnectionHandler {
 public:
  // `memory` is what clients may make the process hold; null: each connection has its own limit
  // only.
  RequestServer(io::Loop& loop, api::Node& node, WatchServer* watches, Budget* memory = nullptr);
  ~RequestServer() override;

  void OnOpen(io::Connection& connection) override;
  void OnFrame(io::Connection& connection, const io::Frame& frame) override;
  void OnWritable(io::Connection& connection) override;
  void OnClosed(io::Connection& connection, const Status& reason) override;

  // Called for each new connection, to send it what it should know first.
  void SetGreeting(std::function<void(io::Connection&)> greet) { greet_ = std::move(greet); }
  // Hears of kRegistryRenew frames: a proxy's signs of life, on their way to the leader.
  void SetRenewals(std::function<void(const io::Hello& from, std::string_view payload)> renewals) {
    renewals_ = std::move(renewals);
  }
  // Gets the kRegistryFollow frames; outlives this. Null: nobody can follow the registry here.
  void SetRegistry(RegistrySender* registry) { registry_ = registry; }
  // Sends a proxy the rules before each reply; outlives this. Null: there are none.
  void SetRules(RulesSender* rules) { rules_ = rules; }
  // Traces the requests that their sender traces; outlives this. Null: tracing is off.
  void SetTracer(trace::Tracer* tracer) { tracer_ = tracer; }
  // Gets the kFiguresRequest and kFigures frames of the status page.
  void SetFigures(std::function<void(io::Connection&, const io::Frame&)> figures) {
    figures_ = std::move(figures);
  }
  io::Connection* FindConnection(std::uint64_t connection_id);  // null once it is closed
  void ForEachConnection(const std::function<void(io::Connection&)>& visit);
  // Sends kNodeState to all connections, to those in use, or to those whose status is due, for
  // which it must be called every kStatusTick, or at each multiple of replica::kStatusInterval
  // unless InUse or `crowded`. `crowded`: there are so many that idle proxies get it less often
  // (README.md, "Status frames").
  enum class To { kAll, kInUse, kDue };
  static constexpr Micros kStatusTick = 100 * kMillisecond;
  void SendStatus(replica::NodeState state, To to = To::kAll, bool crowded = false);
  bool InUse() const;  // some connection is, or a request is unanswered
  // Asks all present and future peers to send no more requests. Those that arrive are still served.
  void GoAway();
  // Counts requests that are not answered in full, and connections that are still delivering
  // replies or have yet to echo the GoAway.
  std::size_t outstanding() const;
  // The most of them at a time since this was last asked for.
  std::size_t TakeMostOutstanding();
  std::uint64_t answered() const { return received_ - outstanding_; }  // since the start
  std::uint64_t received() const { return received_; }                 // requests since the start
  std::uint64_t reads_received() const { return reads_received_; }
  std::size_t connections() const { return peers_.size(); }
  const Share& share() const { return *share_; }
  // The connections are about to end with the loop: answers go nowhere from here on.
  void Forget();
  void CloseAll(const Status& reason);

 private:
  class StreamReplier;
  struct Sending;
  struct Peer;

  void HandleRequest(Peer& peer, const io::Frame& frame);
  api::Request RequestOf(const Peer& peer, const io::Frame& frame, const io::Envelope& envelope);
  void HandleCredit(Peer& peer, const io::Frame& frame);
  void Pump(Peer& peer, std::uint64_t key, Sending& sending);
  static io::Frame ReplyTo(const Sending& sending);
  static bool SendPart(Peer& peer, Sending& sending);
  void PumpAll(Peer& peer);
  void WakePostponed(Peer& peer);
  void ServePostponed(Peer& peer);
  void ServeAgain(Peer& peer, std::unique_ptr<StreamReplier> replier);
  static void Abort(Peer& peer, std::uint64_t key, const Status& status);
  void CutSlow();
  Peer* Find(std::uint64_t connection_id);
  bool InUse(const Peer& peer) const;
  bool IsIdle(const Peer& peer) const;

  io::Loop& loop_;
  api::Node& node_;
  WatchServer* watches_;
  std::function<void(io::Connection&)> greet_;
  std::function<void(const io::Hello&, std::string_view)> renewals_;
  std::function<void(io::Connection&, const io::Frame&)> figures_;
  RegistrySender* registry_ = nullptr;
  RulesSender* rules_ = nullptr;
  trace::Tracer* tracer_ = nullptr;
  const std::shared_ptr<Share> share_;
  std::unordered_map<std::uint64_t, std::unique_ptr<Peer>> peers_;
  io::Timer timer_{loop_};  // while an answer leaves in parts
  bool going_away_ = false;
  std::uint64_t status_tick_ = 0;  // the time of the last To::kDue, in kStatusTick
  std::uint64_t opened_ = 0;       // connections so far
  std::size_t outstanding_ = 0;
  std::size_t most_outstanding_ = 0;
  std::uint64_t received_ = 0;
  std::uint64_t reads_received_ = 0;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace coppice::links
