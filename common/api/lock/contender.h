#pragma once

#include <string>
#include <string_view>

#include "common/api/identity.h"
#include "common/api/lock/arena.h"
#include "common/api/lock/bid.h"
#include "common/api/own_request.h"
#include "common/api/stream_handler.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {

// Contender drives the Bid of one Lock or Campaign call, one request after the other. It withdraws
// the bid if the call ends without returning its key. It destroys itself once the call is over and
// no request is under way. Thread: the loop's.
class Contender final : private OwnAnswers, private io::TurnTask {
 public:
  // Appends the response of a call that has won.
  using Encode = void (*)(const etcdserverpb::ResponseHeader& header, const Place& place,
                          std::string& out);

  Contender(Arena& arena, rpc::Call& call, Bid bid, Encode encode);
  void Begin() { ContinueAt(loop_.now()); }
  // The call is over: this may be gone when it returns.
  void OnDone();

 private:
  ~Contender() = default;
  void ContinueAt(Time when);
  void OnTurn(Time now) override;
  void Ask();
  void OnAnswer(const Status& status, std::string_view response) override;
  void Wait();
  void Win();
  void Leave();  // deletes this

  Arena& arena_;
  // An answer at shutdown may come after the arena is gone.
  io::Loop& loop_ = arena_.loop;
  Node& own_node_ = arena_.own_node != nullptr ? *arena_.own_node : arena_.node;
  rpc::Call* call_;  // null once it is over
  Identity identity_;
  Bid bid_;
  const Encode encode_;
  bool asking_ = false;  // a request is under way
  bool returned_ = false;
  Time continue_at_ = kNever;
  io::Turns turns_;
  NextChange predecessor_gone_;
};

}  // namespace coppice::api
