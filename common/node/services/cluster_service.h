#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/api/node.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/node/requests/pending_writes.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// ClusterService answers who the members are, and has them changed (etcdserverpb.Cluster), on one
// io loop. Only the leader changes them: others forward what asks for it. Thread: its loop's.
class ClusterService {
 public:
  struct Options {
    int index = 0;  // of the loop, as the core knows it
    std::uint64_t seed = 0;
    bool authenticates_peers = false;  // every peer must prove that it belongs to the cluster
  };

  ClusterService(io::Loop& loop, const Options& options, StateAccess& state, CorePort& core)
      : loop_(loop), options_(options), rng_(options.seed), state_(state), core_(core) {}
  ~ClusterService();
  void Register(MethodTable& table);
  bool idle() const { return pending_.size() == 0; }

  // From the core (IoPort).
  void MembersChanged(const MemberAnswer& answer);

 private:
  struct Pending {
    std::unique_ptr<api::Replier> replier;
    api::Request request;
  };

  void MemberList(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberAdd(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberRemove(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberUpdate(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberPromote(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberStart(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberReplace(const api::Request& request, std::unique_ptr<api::Replier> replier);

  // Reads the request into `parsed`; false: it was answered or sent on.
  template <typename Message>
  bool IsHere(const api::Request& request, std::unique_ptr<api::Replier>& replier, Message& parsed);
  void Change(const api::Request& request, replica::MemberChange change,
              std::unique_ptr<api::Replier> replier);
  void ArmTimer();

  io::Loop& loop_;
  const Options options_;
  Rng rng_;
  StateAccess& state_;
  CorePort& core_;
  PendingRequests<Pending> pending_;
  io::Loop::TimerId timer_ = 0;
};

}  // namespace coppice::node
