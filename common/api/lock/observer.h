#pragma once

#include <string>
#include <string_view>

#include "common/api/identity.h"
#include "common/api/lock/arena.h"
#include "common/api/own_request.h"
#include "common/api/stream_handler.h"
#include "common/base/ids.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {

// Observer serves one Observe call: the current leader, and then every new leader and every put of
// the leader's key, in order. It watches the leader's key. When that is deleted, it reads the
// successor at the revision of the delete. Only a compaction makes it skip anything.
//
// While its client does not read, it has no watch, and later resumes from history. It destroys
// itself once the call is over and no request is under way. Thread: the loop's.
class Observer final : private OwnAnswers, private io::TurnTask, private mvcc::WatchSink {
 public:
  Observer(Arena& arena, rpc::Call& call, std::string name);
  void Begin() { Read(); }
  void OnDrained() { turns_.Now(); }
  void OnDone();  // this may be gone when it returns

 private:
  // What the next turn does, once the client has room.
  enum class Next : std::uint8_t { kNothing, kRead, kWatch };

  ~Observer() override = default;
  void OnTurn(Time now) override;
  void Schedule(Next next, Revision revision);
  void Read();
  void OnAnswer(const Status& status, std::string_view response) override;
  void Watch();
  void CloseWatch();
  void Send(const mvccpb::KeyValue& leader, Revision revision);
  bool full() const { return call_->unsent_bytes() >= rpc::Call::kHighWater; }

  void OnReady(mvcc::Watcher& /*watcher*/) override { turns_.Now(); }
  void OnOpened(mvcc::Watcher& /*watcher*/, Revision /*at*/) override { opened_ = true; }
  void OnEvents(mvcc::Watcher& watcher, const mvcc::EncodedEventsPtr& events) override;
  void OnCanceled(mvcc::Watcher& watcher, Revision compact_revision,
                  std::string_view reason) override;

  Arena& arena_;
  rpc::Call* call_;  // null once it is over
  Identity identity_;
  const std::string name_;
  const mvcc::KeyRange queue_;
  etcdserverpb::ResponseHeader header_;  // of the last read
  std::string leader_;                   // its key; empty: there is none
  Revision sent_ = 0;                    // the mod revision with which `leader_` was last sent
  Next next_ = Next::kNothing;
  Revision revision_ = 0;  // to read at, where 0 is the newest, or to watch after
  Time not_before_ = 0;
  Status failure_;  // ends the call in the next turn
  bool asking_ = false;
  mvcc::Watcher* watcher_ = nullptr;
  bool opened_ = false;
  io::Turns turns_;
};

}  // namespace coppice::api
