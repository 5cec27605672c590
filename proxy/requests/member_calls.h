#pragma once

#include <memory>
#include <vector>

#include "common/api/node.h"
#include "common/replica/registry/registration.h"

// Some of etcd's calls are about the member that receives them. A proxy lists itself as the client
// URL of every voter (member_list.h) and cannot tell which one is meant, so it answers for all:
//
//   Defragment    runs on every voter, and fails with the names of those that did not do it.
//   HashKV, Hash  return the leader's hash, and fail unless every other voter has the same.
//   Status        is the leader's, with an error for each voter that the proxy cannot reach.
//
// Pure. Thread: one loop's.
namespace coppice::proxy {

// Voters gives these calls access to the cluster. It outlives the repliers that it is given.
class Voters {
 public:
  // Copies the request and sends it to that voter; 0: to the leader. Never answers from within.
  virtual void Send(NodeId voter, const api::Request& request,
                    std::unique_ptr<api::Replier> replier) = 0;
  // Registered voters without a working connection. Valid until the registry changes.
  virtual std::vector<const replica::Registration*> Unreachable() const = 0;
  virtual Time Now() const = 0;

 protected:
  ~Voters() = default;
};

inline bool IsMemberCall(api::Method method) {
  return method == api::Method::kStatus || method == api::Method::kDefragment ||
         method == api::Method::kHash || method == api::Method::kHashKv;
}

void ServeMemberCall(Voters& voters, const api::Request& request,
                     std::unique_ptr<api::Replier> replier);

}  // namespace coppice::proxy
