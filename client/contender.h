#pragma once

#include <atomic>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>

#include "client/client.h"
#include "client/key_ledger.h"
#include "client/session.h"

namespace coppice::client {

// Contender is one place in the queue of a lock or election. Internal to the library.
//
// The protocol is that of etcd's concurrency package. Each contender creates a key under NAME/ with
// its lease, and the key with the lowest create revision owns the name. The others watch only their
// predecessor, so a release wakes one waiter. The owner watches its own key on a thread.
//
// Thread: one at a time. Invariant: between calls, it has a key only if it acquired the name.
class Contender {
 public:
  Contender(Session& session, std::string name) : session_(session), name_(std::move(name)) {}
  ~Contender();
  Contender(const Contender&) = delete;
  Contender& operator=(const Contender&) = delete;

  Status Acquire(const std::string& value, const WaitOptions& options);
  // Returns false if another contender owns the name.
  StatusOr<bool> TryAcquire(const CallOptions& options);
  // Changes the key's value. Returns false if the key is gone.
  StatusOr<bool> Publish(const std::string& value, const CallOptions& options);
  // Deletes the key, if any. After an error, the session's Sweeper goes on trying. After
  // Session::Orphan, it only forgets the key, and fails.
  Status Release(const CallOptions& options);

  // Whether it acquired the name, the session is alive, and the key was not seen to be deleted.
  bool owns() const { return revision_ != 0 && !deleted_ && session_.alive(); }
  etcdserverpb::Compare IsOwner() const;
  const std::string& key() const { return key_; }
  Revision revision() const { return revision_; }

 private:
  // Fails if it has a key, unless someone else has deleted that.
  Status RequireIdle();
  void ForgetDeletedKey();
  std::string UsualKey() const;
  // Chooses the key, which on a resumed lease may be one that the earlier session left.
  Status ClaimKey(const CallOptions& options);
  // Creates the key. Returns whether it is the oldest.
  StatusOr<bool> Enqueue(const std::string& value, CallOptions options);
  Status AwaitTurn(Time deadline, const std::stop_token& stop);
  // Returns OK when the queue should be read again.
  Status AwaitDelete(const std::string& key, Revision after, Time deadline,
                     const std::stop_token& stop);
  // Ends an acquisition, and gives up the key unless both it and the session are good. A key that
  // the earlier session may have held stays for the next acquisition.
  Status Settle(const Status& status);
  // Gives up the key if the system refuses a thread.
  Status StartMonitor();
  // Returns true once the owner's key is gone, and false at `stop` or the end of the session.
  bool AwaitLoss(const std::stop_token& stop);

  Session& session_;
  const std::string name_;
  std::string key_;
  Revision revision_ = 0;  // the key's create revision
  KeyFate fate_;
  bool may_be_held_ = false;  // the key is inherited, and was not seen to have a predecessor
  std::atomic<bool> deleted_{false};
  std::jthread monitor_;  // runs AwaitLoss; `key_` and `revision_` are constant until it is joined
};

// Returns OK if a watch ended only because its time was up or its start was compacted.
Status WatchFailure(const Watcher& watcher);

// A watch on a hung endpoint stays silent, so waiters read the queue again at least this often.
inline constexpr Micros kQueueRecheckMax = 5 * kSecond;

}  // namespace coppice::client
