#pragma once

#include <functional>
#include <memory>
#include <string>

#include "client/concurrency_types.h"
#include "client/session.h"
#include "client/types.h"
#include "common/base/status.h"

namespace coppice::client {

class Contender;

struct Leader {
  std::string key{};
  std::string value{};
  LeaseId lease = 0;
  Revision revision = 0;  // the key's create revision, which is higher for each later leader
};

// Election is one candidate in an election: a lock whose holder publishes a value. It shares names
// with `etcdctl elect` and with etcd's Election service and Go package. A campaign that fails
// removes its key as Mutex does.
//
// Thread: one at a time. The session must outlive it.
class Election {
 public:
  Election(Session& session, std::string name);
  // Resigns.
  ~Election();
  Election(const Election&) = delete;
  Election& operator=(const Election&) = delete;

  // Waits until this candidate leads; if it leads already, proclaims the value. Fails with kAborted
  // if the session ends or the waiting key is deleted.
  Status Campaign(const std::string& value, const WaitOptions& options = {});
  // Changes the leader's value. Fails with kFailedPrecondition if this candidate does not lead.
  // After a timeout or a lost connection, the value may have changed.
  Status Proclaim(const std::string& value, const CallOptions& options = {});
  // Gives up the leadership, if any, even if it returns an error: the session then goes on
  // deleting the key.
  Status Resign(const CallOptions& options = {});

  // Returns whether the campaign was won, the session is alive and the key still exists. It does
  // not block: a watch reports a deletion by someone else shortly afterwards.
  bool leading() const;
  // Returns a comparison that is true exactly while this leadership lasts.
  etcdserverpb::Compare IsLeader() const;
  // The fencing token; 0 if not elected.
  Revision revision() const;
  // Empty if not elected.
  const std::string& key() const;

 private:
  const std::unique_ptr<Contender> contender_;
};

// Returns the current leader, or kNotFound if there is none. Needs no session. Thread: any.
StatusOr<Leader> GetLeader(Client& client, const std::string& name,
                           const CallOptions& options = {});

// Calls `on_leader` with the current leader, and then with each new leader or value, in order and
// on the caller's thread. It skips only those that are compacted before it gets them. Returns
// OK when `on_leader` returns false. Needs no session. Thread: any.
Status ObserveLeader(Client& client, const std::string& name,
                     const std::function<bool(const Leader&)>& on_leader,
                     const WaitOptions& options = {});

}  // namespace coppice::client
