#include "voter/membership/member_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/urls.h"
#include "common/base/mutant.h"

namespace coppice::voter {
namespace {

using api::EtcdError;
using replica::Member;
using replica::Membership;

constexpr double kCaughtUp = 0.9;

// An address stays itself when it is encrypted.
std::string AddressOf(const std::string& url) {
  const auto parsed = api::ParseUrl("peer", url);
  return parsed.ok() ? parsed->Authority() : url;
}

bool SameAddresses(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  return std::is_permutation(
      a.begin(), a.end(), b.begin(), b.end(),
      [](const std::string& x, const std::string& y) { return AddressOf(x) == AddressOf(y); });
}

// Whether a member other than `id` has one of these addresses.
bool IsTaken(const Membership& now, NodeId id, const std::vector<std::string>& urls) {
  return std::any_of(now.members.begin(), now.members.end(), [&](const Member& member) {
    return member.id != id && std::any_of(urls.begin(), urls.end(), [&](const std::string& url) {
             return std::any_of(
                 member.peer_urls.begin(), member.peer_urls.end(),
                 [&](const std::string& other) { return AddressOf(other) == AddressOf(url); });
           });
  });
}

std::ptrdiff_t Count(const Membership& now, const std::function<bool(const Member&)>& counts) {
  return std::count_if(now.members.begin(), now.members.end(), counts);
}

bool HasVote(const Member& member) {
  return !member.learner && !member.joining;
}

std::ptrdiff_t QuorumOf(std::ptrdiff_t voters) {
  return voters / 2 + 1;
}

// A new member has no vote until it has caught up.
void Insert(Member member, Membership& into) {
  member.joining = !member.learner && !COPPICE_MUTANT(kVoteBeforeJoining);
  into.members.push_back(std::move(member));
  std::sort(into.members.begin(), into.members.end(),
            [](const Member& a, const Member& b) { return a.id < b.id; });
}

class Rules {
 public:
  Rules(const Membership& now, const MemberHealth& health) : now_(now), health_(health) {}

  StatusOr<ChangedMembers> operator()(const replica::MemberAdd& add) const {
    const std::ptrdiff_t voters = Voters();
    // A cluster of one may always grow.
    if (!add.member.learner && voters > 1 && Started(NodeId()) < QuorumOf(voters + 1)) {
      return Error(EtcdError::kMemberNotEnoughStarted);
    }
    if (voters > 1 && Connected() < QuorumOf(voters + 1)) return Error(EtcdError::kUnhealthy);
    if (IsTaken(now_, add.member.id, add.member.peer_urls)) return Error(EtcdError::kPeerUrlExist);
    const std::ptrdiff_t learners =
        Count(now_, [](const Member& member) { return member.learner; });
    if (add.member.learner && learners >= health_.learners_max) {
      return Error(EtcdError::kTooManyLearners);
    }
    ChangedMembers changed{now_, add.member.id};
    Insert(add.member, changed.members);
    return changed;
  }

  StatusOr<ChangedMembers> operator()(const replica::MemberRemove& remove) const {
    const Member* const member = now_.Find(remove.id);
    if (member == nullptr) return Error(EtcdError::kMemberNotFound);
    if (HasVote(*member)) {
      if (Started(remove.id) < QuorumOf(Voters() - 1)) {
        return Error(EtcdError::kMemberNotEnoughStarted);
      }
      const std::ptrdiff_t left = Count(now_, [](const Member& each) { return HasVote(each); }) - 1;
      // One that is down is no part of what works.
      const std::ptrdiff_t up = Count(now_, [&](const Member& each) {
        return HasVote(each) && each.id != remove.id && IsUp(each.id);
      });
      if (left == 0 || (IsUp(remove.id) && up < QuorumOf(left))) {
        return Error(EtcdError::kUnhealthy);
      }
    }
    ChangedMembers changed{now_, remove.id};
    std::erase_if(changed.members.members,
                  [&](const Member& each) { return each.id == remove.id; });
    // One that has never run knows no id to come back with.
    if (member->directory != 0) changed.members.removed.push_back(remove.id);
    return changed;
  }

  StatusOr<ChangedMembers> operator()(const replica::MemberUpdate& update) const {
    if (now_.Find(update.id) == nullptr) return Error(EtcdError::kMemberNotFound);
    if (update.peer_urls.empty()) return Error(EtcdError::kMemberBadUrls);
    if (IsTaken(now_, update.id, update.peer_urls)) return Error(EtcdError::kPeerUrlExist);
    ChangedMembers changed{now_, update.id};
    MemberIn(changed).peer_urls = update.peer_urls;
    return changed;
  }

  StatusOr<ChangedMembers> operator()(const replica::MemberPromote& promote) const {
    const Member* const member = now_.Find(promote.id);
    if (member == nullptr) return Error(EtcdError::kMemberNotFound);
    if (!member->learner) return Error(EtcdError::kMemberNotLearner);
    if (health_.caught_up(promote.id) < kCaughtUp) return Error(EtcdError::kLearnerNotReady);
    if (Started(NodeId()) + 1 < QuorumOf(Voters() + 1)) {
      return Error(EtcdError::kMemberNotEnoughStarted);
    }
    ChangedMembers changed{now_, promote.id};
    MemberIn(changed).learner = false;
    return changed;
  }

  StatusOr<ChangedMembers> operator()(const replica::MemberVotes& votes) const {
    if (now_.Find(votes.id) == nullptr) return Error(EtcdError::kMemberNotFound);
    ChangedMembers changed{now_, votes.id};
    MemberIn(changed).joining = false;
    return changed;
  }

  StatusOr<ChangedMembers> operator()(const replica::MemberStart& start) const {
    const Member* const member = MemberAt(start.peer_urls);
    if (member == nullptr) {
      return MakeStatus(StatusCode::kNotFound,
                        "no member has this voter's peer addresses: add it first (etcdctl member "
                        "add NAME --peer-urls=...), with those of --initial-advertise-peer-urls");
    }
    const bool another = member->directory != 0 && member->directory != start.directory;
    if (another && !COPPICE_MUTANT(kSecondDirectory)) {
      return MakeStatus(StatusCode::kFailedPrecondition,
                        "the member at these addresses joined with another data directory. If that "
                        "is lost, remove the member and add it again");
    }
    ChangedMembers changed{now_, member->id};
    MemberIn(changed).directory = start.directory;
    MemberIn(changed).name = start.name;
    return changed;
  }

  // One entry removes the old member and adds the new one, so no crash can separate the two. The
  // voters differ by at most one, because the new member has no vote.
  StatusOr<ChangedMembers> operator()(const replica::MemberReplace& replace) const {
    const replica::MemberStart& start = replace.start;
    const Member* const old = MemberAt(start.peer_urls);
    if (old == nullptr || old->directory == 0 || old->directory == start.directory) {
      return (*this)(start);  // There is nothing to replace, or this request was granted before.
    }
    if (const std::string why = WhyNotReplace(*old, start.name); !why.empty()) {
      return MakeStatus(StatusCode::kFailedPrecondition, why);
    }
    Member member = *old;
    member.directory = start.directory;
    if (!COPPICE_MUTANT(kRejoinUnderOldId)) member.id = replace.id;
    ChangedMembers changed{now_, member.id, old->id};
    std::erase(changed.members.members, *old);
    if (member.id != old->id) changed.members.removed.push_back(old->id);
    Insert(std::move(member), changed.members);
    return changed;
  }

 private:
  const Member* MemberAt(const std::vector<std::string>& urls) const {
    for (const Member& member : now_.members) {
      if (SameAddresses(member.peer_urls, urls)) return &member;
    }
    return nullptr;
  }

  // Returns an empty string if `old` may be replaced now by a voter called `name`.
  std::string WhyNotReplace(const Member& old, const std::string& name) const {
    if (old.name != name) {
      return fmt::format("the member at these peer URLs is named {}: correct --name", old.name);
    }
    if (old.id == health_.self) return "the member is running, and is the leader";
    const Silence& silence = *health_.silence;
    if (silence.Of(old.id) < health_.replace_after && !COPPICE_MUTANT(kReplaceAtOnce)) {
      return fmt::format("the leader has not yet seen member {:x} silent for {} s", old.id.value(),
                         health_.replace_after / kSecond);
    }
    // A member without a vote does not wait for another, or two of them would wait forever.
    for (const Member& other : now_.members) {
      if (!HasVote(old) || !other.joining || other.directory == 0) continue;
      return fmt::format("voter {} is still catching up, and voters are replaced one at a time",
                         other.name);
    }
    const std::ptrdiff_t quorum = QuorumOf(Count(now_, HasVote));
    const std::ptrdiff_t live = Count(now_, [&](const Member& each) {
      return HasVote(each) && each.id != old.id &&
             (each.id == health_.self || silence.IsLive(each.id));
    });
    if (live >= quorum) return {};
    return fmt::format("only {} of the other voters are live, and a quorum is {}", live, quorum);
  }

  static Status Error(EtcdError error) { return api::ToStatus(error); }
  static Member& MemberIn(ChangedMembers& changed) {
    return *std::find_if(changed.members.members.begin(), changed.members.members.end(),
                         [&](const Member& member) { return member.id == changed.member; });
  }

  std::ptrdiff_t Voters() const {
    return Count(now_, [](const Member& member) { return !member.learner; });
  }
  // Voters but `id` that have ever run.
  std::ptrdiff_t Started(NodeId id) const {
    return Count(now_, [id](const Member& member) {
      return !member.learner && member.id != id && !member.name.empty();
    });
  }
  bool IsUp(NodeId id) const { return id == health_.self || health_.connected(id); }
  // Voters that the leader reaches, itself included.
  std::ptrdiff_t Connected() const {
    return Count(now_, [this](const Member& member) { return !member.learner && IsUp(member.id); });
  }

  const Membership& now_;
  const MemberHealth& health_;
};

}  // namespace

StatusOr<ChangedMembers> ChangeMembers(const Membership& now, const replica::MemberChange& change,
                                       const MemberHealth& health) {
  return std::visit(Rules(now, health), change);
}

raft::Configuration ConfigurationOf(const Membership& membership) {
  raft::Configuration configuration;
  for (const Member& member : membership.members) {
    (HasVote(member) ? configuration.voters : configuration.learners).push_back(member.id);
  }
  configuration.members = replica::EncodeMembership(membership);
  return configuration;
}

}  // namespace coppice::voter
