#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/io/turns.h"

namespace coppice::api {

// WriteWindow limits the bytes of large writes that one loop has in flight, and queues the rest in
// order of arrival. The leader refuses writes beyond its budgets for a forwarding connection
// (links::RequestServer) and for uncommitted entries; the window keeps a burst below both. A queued
// write stays charged to its client's connection, which bounds the queue. A write that waits for
// a read lease leaves the window (FlowControl::OnHeld), as it counts against neither budget.
// A leader with little memory, or with many such windows, may still refuse a write as one too many.
// The window then shrinks to what is in flight, and the write queues again.
// Thread: the loop's. The node may hold repliers longer than the window lives.
class WriteWindow final : private io::TurnTask {
 public:
  // Writes up to this size need no window: the leader does not count them for their connection.
  static constexpr std::size_t kSmallBytes = 4U << 10;
  static constexpr std::size_t kWindowBytes = 8U << 20;

  WriteWindow(Node& node, io::Loop& loop, std::function<bool()> has_leader)
      : node_(node), loop_(loop), turns_(loop, *this), has_leader_(std::move(has_leader)) {}

  // Passes any request to the node, now or later. `replier` owns what `request` points to.
  void Serve(const Request& request, std::unique_ptr<Replier>&& replier) {
    if (request.bytes.size() <= kSmallBytes) return node_.Serve(request, std::move(replier));
    ServeLarge(request, std::move(replier));
  }

 private:
  static constexpr Micros kSweepInterval = 100 * kMillisecond;

  // If no write succeeds for this long, the client gets the refusal.
  static constexpr Micros kRetryFor = 2 * kSecond;
  static constexpr Micros kRetryPause = 20 * kMillisecond;

  class Slot;
  struct Queued {
    Request request;
    std::unique_ptr<Replier> replier;
  };

  [[gnu::noinline]] void ServeLarge(const Request& request, std::unique_ptr<Replier> replier);
  void Send(const Request& request, std::unique_ptr<Replier> replier);
  void Release(std::size_t bytes);
  bool IsOpen() const { return in_flight_bytes_ < limit_bytes_ && loop_.now() >= paused_until_; }
  void OnAccepted(std::size_t bytes);
  bool OnRefused();  // true: the write is to be sent again
  void Requeue(Queued write);
  void OnTurn(Time now) override;

  Node& node_;
  io::Loop& loop_;
  io::Turns turns_;
  const std::function<bool()> has_leader_;
  std::size_t in_flight_bytes_ = 0;
  std::deque<Queued> queue_;
  std::size_t limit_bytes_ = kWindowBytes;
  Time paused_until_ = 0;
  Time refused_since_ = kNever;
  Time sweep_at_ = 0;
  const std::shared_ptr<WriteWindow*> self_ = std::make_shared<WriteWindow*>(this);
};

}  // namespace coppice::api
