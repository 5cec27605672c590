#include "voter/bootstrap/new_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"
#include "voter/bootstrap/revision_bump.h"
#include "voter/membership/member_rules.h"
#include "voter/membership/outdated.h"

namespace coppice::voter {
namespace {

std::string NamesOf(const std::vector<replica::Member>& members, NodeId except) {
  std::string names;
  for (const replica::Member& member : members) {
    if (member.id == except) continue;
    names += fmt::format("{}{} ({:x}, {})", names.empty() ? "" : ", ",
                         member.name.empty() ? "unnamed" : member.name, member.id.value(),
                         member.peer_urls.front());
  }
  return names.empty() ? "none known" : names;
}

}  // namespace

Status NewCluster::TakeFlag() {
  const std::string folder = options_.member_dir();
  const bool on = options_.force_new_cluster;
  COPPICE_ASSIGN_OR_RETURN(forced_, LoadForced(disk_, folder));
  const bool interrupted = forced_.cluster_id != 0 && !forced_.in_log;  // Make completes it
  // The operator may change the amount, or opt out, until the new revision has been chosen.
  const bool amends = on && interrupted && forced_.bumped_revision == 0;
  if (amends) forced_.bump = options_.bump_revision;
  if (on && !interrupted) {
    if (forced_.flag_was_on) {
      COPPICE_LOG(kWarn,
                  "--force-new-cluster has no effect, because the previous start had it too: "
                  "remove the flag. "
                  "To force a new cluster again, start once without it");
    } else if (HasLog(disk_, folder)) {
      due_ = true;
      return OkStatus();
    } else {
      COPPICE_LOG(kWarn, "--force-new-cluster has no effect: {} has no log yet", options_.data_dir);
    }
  }
  if (on == forced_.flag_was_on && !amends) return OkStatus();
  forced_.flag_was_on = on;
  return SaveForced(disk_, folder, forced_);
}

Status NewCluster::Make(std::uint64_t new_id, Cluster& cluster, raft::BootState& boot,
                        wal::Wal& wal, mvcc::Store& store) {
  if (due_) {
    COPPICE_RETURN_IF_ERROR(Begin(new_id, cluster, boot));
    // The mark would refuse the start that completes an interrupted one.
    COPPICE_RETURN_IF_ERROR(ClearOutdatedMark(disk_, options_.data_dir));
  }
  if (forced_.cluster_id == 0 || forced_.in_log) return OkStatus();
  cluster.id = forced_.cluster_id;
  cluster.replaced = forced_.replaced_cluster;
  cluster.self = forced_.self;
  cluster.SetMembers(forced_.members);
  const EntryPtr entry = AppendMembers(forced_.members, forced_.self, boot);
  // The commit index stays what it was: what stands behind it is committed once this voter leads.
  const wal::HardState hard_state{boot.hard_state.term, boot.hard_state.vote,
                                  boot.hard_state.commit};
  COPPICE_RETURN_IF_ERROR(wal.Append({&entry, 1}, hard_state));
  COPPICE_RETURN_IF_ERROR(wal.Sync());
  if (forced_.bump > 0) COPPICE_RETURN_IF_ERROR(Bump(wal, store));
  forced_.in_log = true;
  COPPICE_RETURN_IF_ERROR(SaveForced(disk_, options_.member_dir(), forced_));
  COPPICE_LOG(kWarn,
              "this voter is now the only member of the new cluster {:x}, with its log up to entry "
              "{}. Add other members with `member add`",
              cluster.id, boot.last_index.value());
  return OkStatus();
}

Status NewCluster::Begin(std::uint64_t new_id, const Cluster& cluster,
                         const raft::BootState& boot) {
  const replica::Membership before = NewestMembers(boot);
  const replica::Member* const known = before.Find(cluster.self);
  replica::Member self{cluster.self, options_.flags.name};
  for (const api::Url& url : options_.advertise_peer_urls) {
    // Without --initial-advertise-peer-urls these are the listen URLs.
    if (known == nullptr || !url.Wildcard()) self.peer_urls.push_back(url.ToString());
  }
  if (known != nullptr && self.peer_urls.empty()) self.peer_urls = known->peer_urls;
  const bool alone = before.members.size() == 1 && known != nullptr;
  forced_.flag_was_on = true;
  if (alone && known->peer_urls == self.peer_urls && !cluster.by_files) {
    COPPICE_LOG(kWarn, "--force-new-cluster has no effect: this voter is the only member already");
    return SaveForced(disk_, options_.member_dir(), forced_);
  }
  const std::optional<replica::Membership> members = MembersAlone(before, self);
  if (!members) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "--force-new-cluster: the log says that this voter was removed from its "
                      "cluster. Use another member's directory, or restore a backup");
  }
  COPPICE_LOG(kWarn, "--force-new-cluster: leaving cluster {:x} and removing its other members: {}",
              cluster.id, NamesOf(before.members, cluster.self));
  if (boot.last_index > boot.hard_state.commit) {
    COPPICE_LOG(kWarn,
                "committing entries {} to {}, which are in this voter's log but were not known to "
                "be committed",
                boot.hard_state.commit.value() + 1, boot.last_index.value());
  }
  forced_.cluster_id = new_id;
  forced_.replaced_cluster = cluster.id;
  forced_.files_cluster = cluster.files_id;
  forced_.self = cluster.self;
  forced_.members = *members;
  forced_.in_log = false;
  forced_.bump = options_.bump_revision;
  forced_.bumped_revision = 0;
  return SaveForced(disk_, options_.member_dir(), forced_);
}

// The log is dropped before the revision changes, and never begins at entry 1 again. So whichever
// release starts after a crash, no other node can replay the log to a different revision.
Status NewCluster::Bump(wal::Wal& wal, mvcc::Store& store) {
  if (const Status applied = ApplyWholeLog(wal, store); !applied.ok()) {
    return MakeStatus(applied.code(), fmt::format("--force-new-cluster cannot apply the log: {}",
                                                  MessageOf(applied)));
  }
  COPPICE_RETURN_IF_ERROR(wal.Restart(wal.last_index()));
  emptied_log_ = true;
  Revision revision = 0;
  mvcc::AttachmentPtr attachment;
  store.Visit([&](const mvcc::ReadView& view) {
    revision = view.revision;
    attachment = view.attachment;
  });
  if (attachment != nullptr ? mvcc::IsAttached(attachment) : !options_.attach.endpoints.empty()) {
    COPPICE_LOG(kInfo, "--force-new-cluster: an attached cluster keeps etcd's revisions");
    return OkStatus();
  }
  if (forced_.bumped_revision == 0) {
    forced_.bumped_revision = revision + forced_.bump;
    COPPICE_RETURN_IF_ERROR(SaveForced(disk_, options_.member_dir(), forced_));
  }
  COPPICE_RETURN_IF_ERROR(BumpRevision(store, forced_.bumped_revision));
  COPPICE_LOG(kWarn,
              "--force-new-cluster: raised the revision by {} to {} and marked the history as "
              "compacted, so that clients read everything again",
              forced_.bump, forced_.bumped_revision);
  return OkStatus();
}

std::optional<replica::Membership> MembersAlone(const replica::Membership& before,
                                                const replica::Member& self) {
  if (before.HasRemoved(self.id)) return std::nullopt;
  replica::Membership after;
  after.members.push_back(self);
  const replica::Member* const known = before.Find(self.id);
  after.members.front().directory = known != nullptr ? known->directory : replica::kFirstDirectory;
  after.removed = before.removed;
  for (const replica::Member& member : before.members) {
    const bool has_run = member.directory != 0;
    if (has_run && member.id != self.id) after.removed.push_back(member.id);
  }
  return after;
}

replica::Membership NewestMembers(const raft::BootState& boot) {
  replica::Membership members;
  const std::vector<EntryPtr> entries = raft::UnappliedEntries(boot);
  const auto newest = std::find_if(entries.rbegin(), entries.rend(), [](const EntryPtr& entry) {
    return entry->kind() == RecordKind::kConfiguration;
  });
  const bool read = newest != entries.rend()
                        ? replica::MembershipIn((*newest)->payload(), members)
                        : replica::DecodeMembership(boot.configuration.members, members);
  COPPICE_CHECK(read, "only leaders encode configurations");
  return members;
}

EntryPtr AppendMembers(const replica::Membership& members, NodeId self, raft::BootState& boot) {
  ++boot.hard_state.term;
  boot.hard_state.vote = self;
  ++boot.last_index;
  EntryPtr entry = Entry::Make(boot.hard_state.term, boot.last_index, RecordKind::kConfiguration,
                               raft::EncodeConfiguration(ConfigurationOf(members)));
  boot.terms.push_back({entry->index(), entry->term()});
  boot.window.push_back(entry);
  return entry;
}

}  // namespace coppice::voter
