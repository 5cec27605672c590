#pragma once

#include <memory>
#include <string>

#include "client/concurrency_types.h"
#include "client/session.h"
#include "client/types.h"
#include "common/base/status.h"

namespace coppice::client {

class Contender;

// Mutex is a fair distributed lock. It excludes all other holders of the same name: other Mutex
// objects, even of the same session, `etcdctl lock`, and etcd's Lock service and Go package.
//
//   Mutex mutex(session, "jobs");
//   COPPICE_RETURN_IF_ERROR(mutex.Lock({.timeout = 5 * kSecond}));
//   *txn.add_compare() = mutex.IsOwner();  // the transaction succeeds only under the lock
//
// An acquisition that fails removes its key, which can take a second beyond its timeout. If the
// cluster is unreachable, the session removes the key later.
//
// Thread: one at a time; give each thread its own Mutex. The session must outlive it.
class Mutex {
 public:
  Mutex(Session& session, std::string name);
  // Unlocks.
  ~Mutex();
  Mutex(const Mutex&) = delete;
  Mutex& operator=(const Mutex&) = delete;

  // Waits for the lock. Fails with kAborted if the session ends or the waiting key is deleted, and
  // with kFailedPrecondition if this object holds the lock already.
  Status Lock(const WaitOptions& options = {});
  // Returns false if someone else holds the lock.
  StatusOr<bool> TryLock(const CallOptions& options = {});
  // Gives up the lock, even if it returns an error: the session then goes on deleting the key.
  // Fails with kFailedPrecondition if the lock was not acquired.
  Status Unlock(const CallOptions& options = {});

  // Returns whether the lock was acquired, the session is alive and the key still exists. It does
  // not block: a watch reports a deletion by someone else shortly afterwards.
  bool held() const;
  // Returns a comparison that is true exactly while this acquisition holds the lock.
  etcdserverpb::Compare IsOwner() const;
  // The fencing token, which is higher for each later holder of the name; 0 if not acquired.
  Revision revision() const;
  // Empty if not acquired.
  const std::string& key() const;

 private:
  const std::unique_ptr<Contender> contender_;
};

}  // namespace coppice::client
