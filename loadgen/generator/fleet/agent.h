#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>

#include "loadgen/generator/fleet/fleet.h"
#include "loadgen/generator/fleet/prefix_view.h"
#include "loadgen/generator/fleet/redial.h"
#include "loadgen/generator/login.h"
#include "loadgen/generator/wire.h"

namespace coppice::loadgen {

// Agent plays one member of a fleet. Two lanes share its connection, and each starts over after an
// error, skipping the steps that are already done:
//
//   lease:  log in, grant a lease, put the agent's key, renew on a stream
//   watch:  log in, open a stream, and for each of two prefixes list it and watch it
//
// The agent is up once its stream has renewed the lease and both watches are created.
// Thread: the loop's. The loop must not run after an agent has been destroyed.
class Agent final : public rpc::ClientConnection::Observer {
 public:
  // Connects at once. `number` is the agent's in the whole fleet.
  Agent(Fleet& fleet, std::size_t number);

  // Sends a renewal now, or as soon as the stream is free.
  void Renew();
  // Whether the agent is up, and a renewal that it sent at or after `time` has succeeded.
  bool RenewedSince(Time time) const { return up_ && renewed_as_of_ >= time; }
  const PrefixView& config() const { return watches_[kConfig].view; }
  const PrefixView& group() const { return watches_[kGroup].view; }

  void OnMessage(std::uint64_t tag, std::string_view message) override;
  void OnFinish(std::uint64_t tag, const Status& status) override;

 private:
  enum class Call : std::uint8_t { kGrant, kPut, kKeepAlive, kWatch, kListConfig, kListGroup };
  static constexpr std::size_t kConfig = 0;
  static constexpr std::size_t kGroup = 1;

  struct Lane {
    Login login;
    std::string token{};
    std::uint64_t attempt = 0;  // replies and timers of earlier attempts are ignored
    rpc::ClientConnection::CallHandle stream = -1;
  };
  struct Watch {
    PrefixView view;
    std::int64_t id = 0;
    bool created = false;
    Time listing_since = 0;
  };

  void Connect();
  void OnConnection(const Status& status);
  void OnAnswered();
  void Move();

  Lane& LaneOf(Call call) { return call < Call::kWatch ? lease_lane_ : watch_lane_; }
  void Begin(Lane& lane);
  void OnLogin(Lane& lane, const StatusOr<std::string>& token);
  void Continue(Lane& lane);
  void Reset(Lane& lane);
  void Retry(Lane& lane, const Status& error);
  // Opens the lane's stream if there is no request. Returns false if the agent has to move.
  bool Start(Call call, std::string_view path, const std::string* request);
  void UpdateState();

  void ContinueLease();
  void RenewAt(Time when);
  void OnLeaseReply(Call call, std::string_view message);
  void LoseLease();

  void Follow(std::size_t prefix);
  void OnList(std::size_t prefix, std::string_view message);
  void OnWatchReply(std::string_view message);
  void OnEvent(std::size_t prefix, const EventView& event);

  Fleet& fleet_;
  const std::size_t number_;
  bool up_ = false;

  Redial redial_;
  std::unique_ptr<rpc::ClientConnection> connection_;
  rpc::ClientConnection::Template unary_ = 0, streaming_ = 0, authenticate_ = 0;
  bool moving_ = false;    // the connection is given up
  bool answered_ = false;  // a server has replied on it
  bool ever_answered_ = false;

  Lane lease_lane_;
  std::uint64_t lease_ = 0;
  bool registered_ = false;  // the agent's key is on the lease
  bool renewing_ = false;    // the current stream has renewed it
  bool renew_again_ = false;
  Time sent_at_ = kNever;   // of the lane's request in flight
  Time renewed_as_of_ = 0;  // when the last successful renewal was sent
  Time replied_at_ = 0;     // when the lease was last granted or renewed

  Lane watch_lane_;
  std::array<Watch, 2> watches_;
  std::int64_t last_watch_id_ = 0;
};

}  // namespace coppice::loadgen
