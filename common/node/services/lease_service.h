#pragma once

#include <cstdint>
#include <memory>

#include "common/api/node.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// LeaseService answers etcd's Lease requests on one io loop of a voter or learner. Leases are
// granted, revoked and listed as keys are written and read. Only the leader knows how long a lease
// has (voter::Lessor): KeepAlive and TimeToLive go to it, and are answered after a read round, so
// that a node which lags, or leads no more, never says that a lease is gone.
// Thread: its loop's.
class LeaseService {
 public:
  // `seed` is that of the lease IDs that it chooses.
  LeaseService(io::Loop& loop, StateAccess& state, std::uint64_t seed)
      : loop_(loop), state_(state), rng_(seed) {}
  void Register(MethodTable& table);

 private:
  struct Pending {
    std::unique_ptr<api::Replier> replier;
    api::Request request;
    std::int64_t id = 0;
    bool keys = false;  // are asked for too
  };

  void Grant(const api::Request& request, const pb::LeaseGrantRequest& parsed,
             std::unique_ptr<api::Replier> replier);
  void Revoke(const api::Request& request, const pb::LeaseRevokeRequest& parsed,
              std::unique_ptr<api::Replier> replier);
  void KeepAlive(const api::Request& request, const pb::LeaseKeepAliveRequest& parsed,
                 std::unique_ptr<api::Replier> replier);
  void TimeToLive(const api::Request& request, const pb::LeaseTimeToLiveRequest& parsed,
                  std::unique_ptr<api::Replier> replier);
  void Leases(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void AskLessor(Pending pending);
  void AskEtcd(Pending pending);
  void ListEtcds(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Answered(Pending pending, const LeaseAnswer& answer);
  void ReplyTimeToLive(Pending pending, const LeaseAnswer& answer);
  mvcc::Actor ActorOf(const api::Request& request);  // for checks on a worker thread

  io::Loop& loop_;
  StateAccess& state_;
  Rng rng_;
};

}  // namespace coppice::node
