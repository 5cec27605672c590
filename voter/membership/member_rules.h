#pragma once

#include <functional>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/replica/membership.h"
#include "voter/membership/silence.h"
#include "voter/raft/types.h"

namespace coppice::voter {

// What a change of the members becomes, by etcd's rules (etcd server/etcdserver/server.go,
// mayAddMember and its like; membership/cluster.go, ValidateConfigurationChange): none may leave
// fewer members running than a quorum of the new ones. Pure.

// What the leader knows of the others.
struct MemberHealth {
  NodeId self;
  std::function<bool(NodeId)> connected;
  // How much of the leader's log a member has, from 0 to 1.
  std::function<double(NodeId)> caught_up;
  int learners_max = 1;  // Raft learners (--max-learners)
  // Only for a MemberReplace, whose member must have been silent for `replace_after`.
  const Silence* silence = nullptr;
  Micros replace_after = 0;
};

struct ChangedMembers {
  replica::Membership members;
  NodeId member;      // that the change was about
  NodeId replaced{};  // the member whose place it has taken, if any
};
// etcd's error if it may not be; the same members again if they are so already. A MemberReplace
// that has to wait gets FailedPrecondition, with the reason (docs/internals/adr/0041-rejoin.md).
StatusOr<ChangedMembers> ChangeMembers(const replica::Membership& now,
                                       const replica::MemberChange& change,
                                       const MemberHealth& health);

// What Raft makes of it.
raft::Configuration ConfigurationOf(const replica::Membership& membership);

}  // namespace coppice::voter
