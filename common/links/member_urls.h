#pragma once

#include <vector>

#include "common/base/listener_default.h"
#include "common/base/node_role.h"
#include "common/replica/registry/registration.h"

namespace coppice {
class ClusterStatusResponse;
}
namespace etcdserverpb {
class MemberListResponse;
}

// etcd's clients replace their endpoints with the client URLs of MemberList. These functions choose
// URLs that keep such a client in its tier and at its default consistency. Pure. Thread: any.
namespace coppice::links {

// Sets the client URLs of `list` for a client that asked a node of `tier`, at a listener with the
// default `wanted`. `nodes` are all registered nodes.
//
// At a learner or proxy, each started voter gets the URLs of that whole tier. At a voter, members
// keep their own. Only URLs with the default `wanted` are listed. If the tier or member has none,
// stricter ones are listed, and failing that the voters'. A weaker one is never listed.
// A default for other prefixes, or for all keys, is weaker than one with prefixes. URLs with
// another `via` than the client's listener are listed only if there are no others.
//
// A listener with a namespace lists only the URLs of its tier that have all its options, or else
// its own. No other listener lists those.
//
// With sync=zone, only the nodes of the listener's zone count. If none of them has a URL with the
// listener's options, it lists its own.
//
// A registration that was stored without defaults counts as linearizable if it has a single URL,
// and otherwise as serializable.
void ChooseClientUrls(std::vector<const replica::Registration*> nodes, NodeRole tier,
                      const ListenerDefault& wanted, etcdserverpb::MemberListResponse& list);

// Leaves each node of `status` the client URLs with the `via` of the listener that was asked, if it
// has any.
void ChooseClientUrls(const std::vector<const replica::Registration*>& nodes,
                      const ListenerDefault& asked, ClusterStatusResponse& status);

}  // namespace coppice::links
