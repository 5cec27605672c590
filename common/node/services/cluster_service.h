#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/base/rng.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

// ClusterService answers who the members are, and has them changed (etcdserverpb.Cluster), on one
// io loop. Only the leader changes them: others forward what asks for it. Thread: its loop's.
class ClusterService {
 public:
  // `authenticates_peers`: every peer must prove that it belongs to the cluster.
  ClusterService(StateAccess& state, std::uint64_t seed, bool authenticates_peers)
      : state_(state), rng_(seed), authenticates_peers_(authenticates_peers) {}
  void Register(MethodTable& table);
  StatusOr<replica::MemberStart> Parse(const api::Request& request) const;  // for MemberReplace

 private:
  void MemberList(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberAdd(const api::Request& request, const pb::MemberAddRequest& parsed,
                 std::unique_ptr<api::Replier> replier);
  void MemberRemove(const api::Request& request, const pb::MemberRemoveRequest& parsed,
                    std::unique_ptr<api::Replier> replier);
  void MemberUpdate(const api::Request& request, const pb::MemberUpdateRequest& parsed,
                    std::unique_ptr<api::Replier> replier);
  void MemberPromote(const api::Request& request, const pb::MemberPromoteRequest& parsed,
                     std::unique_ptr<api::Replier> replier);
  void MemberStart(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void MemberReplace(const api::Request& request, const replica::MemberStart& start,
                     std::unique_ptr<api::Replier> replier);
  void Change(const api::Request& request, replica::MemberChange change,
              std::unique_ptr<api::Replier> replier);
  void Changed(const MemberAnswer& answer, const api::Request& request,
               std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
  Rng rng_;
  const bool authenticates_peers_;
};

}  // namespace coppice::node
