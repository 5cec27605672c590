#pragma once

#include <cstddef>
#include <map>
#include <memory>

#include "common/api/node.h"
#include "common/api/write_window.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/load/rate_limits.h"

namespace coppice::api {

// Throttle applies the rate limits to the requests of one loop's own clients (ADR 0046). A request
// above a limit waits for its slot, or is refused without reaching the node. One that a lock's
// successor depends on is never refused. Admitted requests pass the loop's WriteWindow, so a
// delayed write takes no part of it. Thread: the loop's. The node may hold repliers longer than
// this lives.
class Throttle final : public Node, private io::TurnTask {
 public:
  // Of delayed requests, and of delayed refusals. Beyond it, requests do not wait.
  static constexpr std::size_t kWaitingMax = 10'000;

  // `limits` may be null.
  Throttle(Node& node, io::Loop& loop, std::shared_ptr<load::RateLimits> limits,
           std::function<bool()> has_leader);

  void Serve(const Request& request, std::unique_ptr<Replier> replier) override {
    if (!limits_.Refresh()) return window_.Serve(request, std::move(replier));
    Identify(request, std::move(replier));
  }
  bool Serves(Method method) const override { return node_.Serves(method); }
  Authenticator* authenticator() override { return node_.authenticator(); }

 private:
  class Settling;
  struct Waiting {
    Request request;
    std::unique_ptr<Replier> replier;
    Status refusal;
  };
  using Queue = std::multimap<Time, Waiting>;

  [[gnu::noinline]] void Identify(Request request, std::unique_ptr<Replier> replier);
  void Admit(const Request& request, std::unique_ptr<Replier> replier);
  void Enqueue(Queue& queue, Micros wait, Waiting waiting);
  void CheckUsers(Time now);
  void OnTurn(Time now) override;

  Node& node_;
  io::Turns turns_;
  load::LimitsView limits_;
  const std::function<bool()> has_leader_;
  Time check_at_ = kNever;
  WriteWindow window_;
  const std::shared_ptr<Throttle*> self_ = std::make_shared<Throttle*>(this);
  // Apart, so that one client's refusals leave room for another's delays.
  Queue delayed_;
  Queue refused_;
};

}  // namespace coppice::api
