#pragma once

#include <string_view>

#include "common/api/lock/arena.h"
#include "common/api/lock/release.h"
#include "common/api/own_request.h"
#include "common/api/stream_handler.h"

namespace coppice::api {

// Releaser drives the Release of one Unlock or Resign call. Like Contender, it takes each step at
// the end of a turn, and none after its caller has left. It destroys itself once the call is over
// and no request is under way. Thread: the loop's.
class Releaser final : private OwnAnswers, private io::TurnTask {
 public:
  Releaser(Arena& arena, rpc::Call& call, Release release);
  void Begin() { turns_.Now(); }
  // The call is over: this may be gone when it returns.
  void OnDone();

 private:
  ~Releaser() = default;
  void OnTurn(Time now) override;
  bool IsAwaited() const override { return call_ != nullptr; }
  void OnAnswer(const Status& status, std::string_view response) override;

  Arena& arena_;
  rpc::Call* call_;  // null once it is over
  const Time deadline_;
  Release release_;
  bool asking_ = false;
  io::Turns turns_;
};

}  // namespace coppice::api
