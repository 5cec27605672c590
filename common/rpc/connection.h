#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/rpc/delivery.h"
#include "common/rpc/http/http1.h"
#include "common/rpc/server_core.h"
#include "common/rpc/session.h"
#include "common/rpc/socket.h"

namespace coppice::rpc {

// One client of the server: finds out from the first bytes what it speaks, and goes between its
// socket and its session. Thread: the loop's.
class ServerConnection final : public Socket::User,
                               public ServerSession::Host,
                               public Http1Session::Host {
 public:
  // Who owns the connections.
  class Owner {
   public:
    virtual ~Owner() = default;
    // Nothing uses `connection` any more, but it is still on the stack.
    virtual void OnGone(ServerConnection& connection) = 0;
  };

  ServerConnection(ServerCore& core, Owner& owner, io::Stream stream, int listener,
                   const io::Origin& origin);
  ~ServerConnection() override;

  void Start();
  void Drain();
  void End();  // in order (GOAWAY), for one that has no call
  // Whether it is an HTTP/2 connection that has had input since then, and can be sent a GOAWAY.
  bool ActiveSince(Time time) const {
    return session_ != nullptr && !session_->announced_goaway() && session_->tolerates_goaway() &&
           session_->last_received() >= time;
  }
  void AskToReconnect() { session_->AskToReconnect(); }  // only if it is active
  // After OnGone, as ServerSession::EndCalls.
  bool EndCalls(int& calls_left) { return session_ == nullptr || session_->EndCalls(calls_left); }
  // Since when it has had no call, or has said nothing; kNever while it has one.
  Time idle_since() const;
  void Tick(Time now);  // keep-alive and idle limits, now and then

  void OnAbandoned() override { abandoned_ = true; }
  io::Priority priority() const override;
  bool OnBytes(std::string_view bytes) override;
  // HTTP/1.x limits the number of responses to each piece.
  bool TakesPieces() const override { return http1_ == nullptr || http1_->upgraded(); }
  bool WantsBytes() const override { return http1_ == nullptr || http1_->wants_bytes(); }
  void Produce(std::string& out, std::size_t size_max, Insertions* insertions) override;
  bool Finished() override;
  bool AwaitsDelivery() override;
  void OnClosed(std::string_view reason) override;
  void WakeFlush() override { socket_->WakeFlush(); }
  io::Origin origin() const override { return origin_; }
  Micros round_trip() const override { return socket_->stream().round_trip(); }
  std::size_t unsent_bytes() const override { return socket_->unsent_bytes(); }
  std::uint64_t delivered_bytes() const override { return socket_->delivered_bytes(); }
  Charge Hold(std::size_t bytes) override { return {account_, bytes}; }
  bool PeerHasClosed() const override { return socket_->stream().PeerHasClosed(); }
  bool encrypted() const override { return socket_->stream().filter() != nullptr; }
  std::string_view common_name() const override {
    return encrypted() ? socket_->stream().filter()->peer_name() : std::string_view();
  }
  int listener() const override { return listener_; }

  std::size_t index = 0;  // the owner's

 private:
  bool ChooseProtocol();
  bool ReceiveHttp2(std::string_view bytes);
  bool TakesTooLong(Time now) const;
  void Count();
  void OnAged();
  bool Retire();  // false: not now

  ServerCore& core_;
  Owner& owner_;
  const int listener_;
  const io::Origin origin_;
  const std::shared_ptr<Socket> socket_;
  const std::shared_ptr<Account> account_;
  std::size_t counted_ = 0;
  std::unique_ptr<ServerSession> session_;  // HTTP/2
  std::unique_ptr<Http1Session> http1_;
  std::string first_bytes_;
  std::string http1_out_;
  Delivery delivery_;
  Time last_received_;
  Time page_asked_ = 0;  // since when part of an HTTP/1.1 request is here
  Time ends_at_ = kNever;
  bool draining_ = false;
  bool retired_ = false;
  bool abandoned_ = false;
  bool busy_ = false;                     // its last input was large, or began a call
  std::int32_t stream_seen_ = INT32_MAX;  // the newest one at the last try to retire
  io::Loop::TimerId age_timer_ = 0;
};

}  // namespace coppice::rpc
