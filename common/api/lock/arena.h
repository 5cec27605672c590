#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/errors.h"
#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/mvcc_types/watch_source.h"
#include "common/rpc/server.h"

namespace coppice::api {

// What locks and elections are made of, on any tier: requests to the node, and events.
struct Arena {
  io::Loop& loop;
  Node& node;
  mvcc::WatchSource& events;
  std::function<void()> wake_events;  // to be called after each use of `events`
  // For withdrawals, which are no client's requests and may begin after `node` is gone. Null:
  // `node`.
  Node* own_node = nullptr;
  std::vector<ListenerDefault> listener_defaults{};

  // Precedes the names and keys of the call's request, and is removed from those of its responses.
  const std::string& NamespaceOf(const rpc::Call& call) const {
    return DefaultAt(listener_defaults, call.listener()).key_namespace;
  }
};

// etcd's Lock and Election services report a refused caller with the code Unknown.
inline Status LockStatusOf(const Status& status) {
  if (status.ok() || !IsAuthRefusal(status)) return status;
  return MakeStatus(StatusCode::kUnknown, MessageOf(status));
}

// Whether a request of these services is to be sent again, so that its client keeps waiting.
inline bool IsTransient(const Status& status) {
  return status.code() == StatusCode::kUnavailable ||
         status == ToStatus(EtcdError::kRequestTooManyRequests);
}

// NextChange waits for one event. Whoever has it gets a turn when there are news, and calls Step.
// Thread: the loop's.
class NextChange final : private mvcc::WatchSink {
 public:
  NextChange(Arena& arena, io::Turns& turns) : arena_(arena), turns_(turns) {}
  ~NextChange() { Stop(); }

  // The first event in that range with a revision of `spec.start` or later.
  void Await(const mvcc::WatchSpec& spec) {
    Stop();
    happened_ = opened_ = false;
    watcher_ = arena_.events.Prepare(spec, *this);
    arena_.events.TryOpen(*watcher_);
    arena_.wake_events();
  }
  // True, once, when it has come; or may have, as it is not known any more.
  bool Step() {
    if (std::exchange(happened_, false)) {
      Stop();
      return true;
    }
    if (watcher_ == nullptr || opened_) return false;
    arena_.events.TryOpen(*watcher_);
    arena_.wake_events();
    return false;
  }
  void Stop() {
    if (watcher_ == nullptr) return;
    arena_.events.Close(*std::exchange(watcher_, nullptr));
    arena_.wake_events();
  }

 private:
  // The source is not to be called from within these.
  void OnReady(mvcc::Watcher& /*watcher*/) override { turns_.Now(); }
  void OnOpened(mvcc::Watcher& /*watcher*/, Revision /*at*/) override { opened_ = true; }
  void OnEvents(mvcc::Watcher& /*watcher*/, const mvcc::EncodedEventsPtr& /*events*/) override {
    happened_ = true;
    turns_.Now();
  }
  void OnCanceled(mvcc::Watcher& /*watcher*/, Revision /*compact_revision*/,
                  std::string_view /*reason*/) override {
    watcher_ = nullptr;
    happened_ = true;
    turns_.Now();
  }

  Arena& arena_;
  io::Turns& turns_;
  mvcc::Watcher* watcher_ = nullptr;
  bool opened_ = false;
  bool happened_ = false;
};

}  // namespace coppice::api
