#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/api/node.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/node/ports.h"
#include "common/node/requests/pending_writes.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// LeaseService answers etcd's Lease requests on one io loop of a voter or learner. Leases are
// granted, revoked and listed as keys are written and read. Only the leader knows how long a lease
// has (replica::Lessor): KeepAlive and TimeToLive go to it, and are answered after a read round, so
// that a node which lags, or leads no more, never says that a lease is gone.
// Thread: its loop's.
class LeaseService final : private io::TurnTask {
 public:
  struct Options {
    int loop = 0;               // as the core knows it
    std::uint64_t seed = 0;     // of the ids that it chooses
    api::Node* node = nullptr;  // serves from the beginning what is to be asked again
  };
  LeaseService(io::Loop& loop, const Options& options, StateAccess& state, CorePort& core);
  void Register(MethodTable& table);

  void Answered(const std::vector<replica::Lessor::Answer>& answers);
  bool idle() const { return pending_.size() == 0; }

 private:
  struct Pending {
    std::unique_ptr<api::Replier> replier;
    api::Request request;
    std::int64_t id = 0;
    bool keys = false;  // are asked for too
  };

  void Grant(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Revoke(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void KeepAlive(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void TimeToLive(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Leases(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void AskLessor(Pending pending);
  void AskEtcd(Pending pending);
  void ListEtcds(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void ReplyTimeToLive(Pending pending, const replica::Lessor::Answer& answer);
  mvcc::Actor ActorOf(const api::Request& request);  // for checks on a worker thread
  void OnTurn(Time now) override;

  const Options options_;
  StateAccess& state_;
  CorePort& core_;
  Rng rng_;
  PendingRequests<Pending> pending_;  // whose questions the lessor has
  std::vector<replica::Lessor::Question> questions_;
  io::Turns turns_;
};

}  // namespace coppice::node
