#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/ids.h"

namespace coppice::replica {

// One of etcd's members: a voter, or a Raft learner on its way to be one.
struct Member {
  NodeId id;
  std::string name{};  // empty: it has not started yet
  std::vector<std::string> peer_urls{};
  bool learner = false;
  // A voter that was added and has yet to catch up: until then it has no vote, and no quorum needs
  // it. The leader gives it one by itself.
  bool joining = false;
  // The data directory that it takes part with (docs/internals/adr/0013). 0: it has not started
  // yet.
  std::uint64_t directory = 0;
  bool operator==(const Member&) const = default;
};
// Of those that the cluster began with: the other voters remember which it is.
constexpr std::uint64_t kFirstDirectory = UINT64_MAX;

// Membership says who the members are. It is part of each Raft configuration, so that both change
// with one entry. One without members is that of a cluster whose members have never changed: they
// are those of --initial-cluster.
struct Membership {
  std::vector<Member> members{};  // by id
  std::vector<NodeId> removed{};  // of those that have run: they are never members again

  const Member* Find(NodeId id) const;
  bool HasRemoved(NodeId id) const;
  bool operator==(const Membership&) const = default;
};
using MembershipPtr = std::shared_ptr<const Membership>;

std::string EncodeMembership(const Membership& membership);
bool DecodeMembership(std::string_view bytes, Membership& out);
// The one in the payload of a kConfiguration entry, which begins with Raft's own part
// (docs/internals/formats.md). False: malformed.
bool MembershipIn(std::string_view payload, Membership& out);

// --- What a client, or a voter, asks the leader to change.

struct MemberAdd {
  Member member;  // its id is new
};
struct MemberRemove {
  NodeId id;
};
struct MemberUpdate {
  NodeId id;
  std::vector<std::string> peer_urls;
};
struct MemberPromote {
  NodeId id;
};
// What the leader does by itself: one that was joining has caught up.
struct MemberVotes {
  NodeId id;
};
// A voter that was added starts for the first time. It knows its addresses, and not its id.
struct MemberStart {
  std::vector<std::string> peer_urls;
  std::string name;
  std::uint64_t directory = 0;
};
// A voter whose member has started with another data directory asks to take its place.
struct MemberReplace {
  MemberStart start;
  NodeId id;  // of the new member, drawn by the leader
};
using MemberChange = std::variant<MemberAdd, MemberRemove, MemberUpdate, MemberPromote, MemberVotes,
                                  MemberStart, MemberReplace>;

std::string EncodeMemberStart(const MemberStart& start);
bool DecodeMemberStart(std::string_view bytes, MemberStart& out);

}  // namespace coppice::replica
