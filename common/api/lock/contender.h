#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/api/identity.h"
#include "common/api/lock/arena.h"
#include "common/api/own_request.h"
#include "common/api/stream_handler.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {

// Whose turn it is: the key that stands for it, below the name that all want.
struct Place {
  std::string name;
  std::string key;
  Revision revision = 0;  // that created the key: the fencing token
  std::int64_t lease = 0;
};

// Contender waits for its turn among all that want the same name: until its key is the oldest one
// below `name/`. The key is named by the lease, so that whoever asks again with the same lease
// keeps its place, and ends with it. The scheme is that of etcd's client library (concurrency.Mutex
// and Election), so that its users and these services wait for each other.
//
// One is made for each call of Lock or Campaign. It goes through its steps one request after the
// other. When the client goes away before its turn, it deletes its key. It destroys itself once the
// call is over and no request is under way. Thread: the loop's.
class Contender final : private OwnAnswers, private io::TurnTask {
 public:
  // Appends the response of whoever has its turn.
  using Encode = void (*)(const etcdserverpb::ResponseHeader& header, const Place& place,
                          std::string& out);

  // `place` has a name, and a lease or 0: then one of a minute is granted, which nobody renews.
  // `value` is the key's.
  Contender(Arena& arena, rpc::Call& call, Place place, std::string value, Encode encode);
  void Begin();
  // The call is over: this may be gone when it returns.
  void OnDone();

 private:
  enum class Step : std::uint8_t { kGrant, kEnter, kLook, kWait, kConfirm };

  ~Contender() = default;
  void Ask(Step step, Method method, const google::protobuf::MessageLite& request);
  void OnAnswer(const Status& status, std::string_view response) override;
  Status Take(std::string_view response);
  Status TakeEntry(std::string_view response);
  void Next();
  void Grant();
  void Enter();
  void Look();
  void Wait();
  void Confirm();
  void Leave();  // deletes this
  void Win();
  void Fail(const Status& status);

  void OnTurn(Time now) override;

  Arena& arena_;
  // An answer at shutdown may come after the arena is gone.
  io::Loop& loop_ = arena_.loop;
  Node& own_node_ = arena_.own_node != nullptr ? *arena_.own_node : arena_.node;
  rpc::Call* call_;  // null once it is over
  Identity identity_;
  Place place_;
  const std::string value_;
  const Encode encode_;
  Step step_ = Step::kEnter;
  std::int64_t version_ = 0;  // of the key, as this call put it: whoever asks again puts it anew
  bool asking_ = false;       // a request is under way
  bool entered_ = false;
  bool won_ = false;
  etcdserverpb::ResponseHeader header_;  // of the newest answer
  std::string before_;                   // the key to wait for; empty: none
  Time again_at_ = kNever;               // after a failure that may pass
  io::Turns turns_;
  NextChange before_gone_;
};

}  // namespace coppice::api
