#include "test/sim/committed_log.h"

#include <utility>

#include "common/base/check.h"

namespace coppice::sim {

void CommittedLog::Take(const voter::Voter& voter, Time now) {
  const raft::Status& status = voter.driver().status();
  if (members_.members.empty()) {
    const raft::Configuration& first = voter.driver().core().configuration();
    COPPICE_CHECK(replica::DecodeMembership(first.members, members_), "a voter knows the members");
  }
  while (Index(entries_.size()) < status.commit) {
    std::vector<EntryPtr> part;
    const Status read =
        voter.driver().wal().Read(Index(entries_.size() + 1), status.commit, 1U << 20, part);
    if (!read.ok() || part.empty()) return;  // one that lags behind a snapshot
    entries_.insert(entries_.end(), part.begin(), part.end());
    committed_at_.resize(entries_.size(), now);
    for (const EntryPtr& entry : part) {
      if (entry->kind() == RecordKind::kControl) TakeVersion(*entry);
      replica::Membership next;
      if (entry->kind() != RecordKind::kConfiguration) continue;
      if (!replica::MembershipIn(entry->payload(), next)) continue;
      // The first to know of it is the leader that committed it.
      if (entry->term() < status.term) coverage_.Add("member-changes-ended-by-the-next-leader");
      MembersChanged(next);
      changed_ = true;
      members_ = std::move(next);
    }
  }
}

void CommittedLog::TakeVersion(const Entry& entry) {
  if (replica::VersionDelta delta; replica::DecodeVersionDelta(entry.payload(), delta)) {
    COPPICE_CHECK(version_term_ == entry.term(), "a term's first record is complete");
    coverage_.Add("version-deltas");
  } else if (replica::ClusterVersion record;
             replica::DecodeClusterVersion(entry.payload(), record)) {
    version_term_ = record.term;
  }
}

void CommittedLog::MembersChanged(const replica::Membership& next) {
  for (const replica::Member& member : next.members) {
    const replica::Member* const before = members_.Find(member.id);
    if (before == nullptr) {
      coverage_.Add("members-added");
      continue;
    }
    if (before->learner && !member.learner) coverage_.Add("members-promoted");
    if (before->peer_urls != member.peer_urls) coverage_.Add("members-moved");
  }
  for (const replica::Member& member : members_.members) {
    if (next.Find(member.id) == nullptr) coverage_.Add("members-removed");
  }
}

}  // namespace coppice::sim
