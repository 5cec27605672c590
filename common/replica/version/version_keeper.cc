#include "common/replica/version/version_keeper.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kRecordPause = 100 * kMillisecond;  // nodes that join together share an entry
constexpr Micros kRecordRetry = kSecond;             // a full proposal queue drops the entry
constexpr Micros kReportKept = 10 * kSecond;         // of a node that is not registered
constexpr std::size_t kReportsMax = 65536;

bool SkipsDeltas(MinorVersion version) {
  return version != kUnknownVersion && version < kFleetVersion;
}

}  // namespace

void VersionKeeper::Received(Time now, const RenewBundle& bundle) {
  for (const Renewal& renewal : bundle.renewals) {
    const NodeVersion node{renewal.version, renewal.unverified};
    const auto known = reports_.find(renewal.id);
    if (known == reports_.end() && reports_.size() >= kReportsMax) {
      Changed();  // so that old reports expire
      continue;
    }
    if (known == reports_.end() || known->second.node != node) NodeChanged(renewal.id);
    reports_[renewal.id] = {node, now};
  }
}

void VersionKeeper::SetDowngrade(MinorVersion target) {
  downgrade_ = target;
  Changed();
}

// A proposal can be out of date by the time it is applied, so its nodes are compared again.
void VersionKeeper::Applied(std::string_view payload) {
  if (VersionDelta delta; DecodeVersionDelta(payload, delta)) {
    for (const auto& [id, node] : delta) NodeChanged(id);
  } else if (ClusterVersion record; DecodeClusterVersion(payload, record)) {
    MembersChanged();
  }
}

void VersionKeeper::NodeChanged(NodeId id) {
  marked_.insert(id);
  Changed();
}

void VersionKeeper::MembersChanged() {
  mark_all_ = true;
  Changed();
}

Time VersionKeeper::NextDeadline() const {
  return proposed_.empty() ? due_ : std::max(due_, proposed_at_ + kRecordPause);
}

// A voter that has never started has no boot time, and is not waited for.
bool VersionKeeper::AllReported(Members members) const {
  return std::all_of(members.begin(), members.end(), [this](const Registration& member) {
    return member.id == self_ || member.boot == 0 || reports_.contains(member.id);
  });
}

void VersionKeeper::MarkAll(const ClusterVersion& applied, Members members) {
  marked_.insert(self_);
  for (const auto& [id, version] : applied.nodes) marked_.insert(id);
  older_stores_ = false;
  for (const Registration& member : members) {
    marked_.insert(member.id);
    if (member.role != NodeRole::kProxy && SkipsDeltas(applied.Of(member.id))) older_stores_ = true;
  }
}

std::optional<NodeVersion> VersionKeeper::Wanted(NodeId id, const ClusterVersion& applied,
                                                 Members members) const {
  if (id == self_) return NodeVersion{kOwnVersion};
  const auto member = std::partition_point(
      members.begin(), members.end(), [id](const Registration& other) { return other.id < id; });
  if (member == members.end() || member->id != id) return std::nullopt;
  const auto report = reports_.find(id);
  return report == reports_.end() ? applied.Find(id).value_or(NodeVersion()) : report->second.node;
}

// Nodes stay marked until the applied record is right about them.
VersionDelta VersionKeeper::Compare(Time now, const ClusterVersion& applied, Members members) {
  if (std::exchange(mark_all_, false)) MarkAll(applied, members);
  for (; !strangers_.empty() && strangers_.front().first <= now; strangers_.pop_front()) {
    marked_.insert(strangers_.front().second);
  }
  VersionDelta delta;
  for (const NodeId id : std::exchange(marked_, {})) {
    const std::optional<NodeVersion> wanted = Wanted(id, applied, members);
    if (wanted != applied.Find(id)) {
      delta.emplace(id, wanted);
      marked_.insert(id);
    } else if (!wanted) {
      ExpireReport(now, id);
    }
  }
  return delta;
}

void VersionKeeper::ExpireReport(Time now, NodeId id) {
  const auto report = reports_.find(id);
  if (report == reports_.end()) return;
  if (now - report->second.at >= kReportKept) {
    reports_.erase(report);
  } else {
    strangers_.emplace_back(now + kReportKept, id);
  }
}

bool VersionKeeper::NeedsComplete(const ClusterVersion& applied, const VersionDelta& delta) const {
  if (applied.term != term_ || applied.storage != storage_ ||
      applied.downgrade != downgrade_.value_or(applied.downgrade)) {
    return true;
  }
  if (delta.empty()) return false;
  if (older_stores_ || applied.downgrade != 0) return true;
  return std::any_of(delta.begin(), delta.end(), [](const auto& change) {
    return SkipsDeltas(change.second.value_or(NodeVersion()).version);
  });
}

ClusterVersion VersionKeeper::Complete(ClusterVersion record, const VersionDelta& delta,
                                       Members members) {
  record.term = term_;
  record.downgrade = downgrade_.value_or(record.downgrade);
  for (const auto& [id, node] : delta) record.Set(id, node);
  // From here on that voter holds the cluster version down. The downgrade cannot end with the last
  // voter, as in etcd, because a leader at 0.2 does not write this record.
  if (record.HasVoterAt(record.downgrade, members)) downgrade_ = record.downgrade = 0;
  storage_ = record.storage;
  return record;
}

std::optional<VersionKeeper::Proposal> VersionKeeper::Step(Time now, const ClusterVersion& applied,
                                                           Members members) {
  if (now < NextDeadline()) return std::nullopt;
  if (!applied.decided() && now < since_ + kFirstReportWait && !AllReported(members)) {
    due_ = since_ + kFirstReportWait;
    return std::nullopt;
  }
  const VersionDelta delta = Compare(now, applied, members);
  const bool complete = NeedsComplete(applied, delta);
  if (!complete && delta.empty()) {
    due_ = kNever;
    return std::nullopt;
  }
  std::string payload = complete ? EncodeClusterVersion(Complete(applied, delta, members))
                                 : EncodeVersionDelta(delta);
  if (payload == proposed_ && now < proposed_at_ + kRecordRetry) {
    due_ = proposed_at_ + kRecordRetry;
    return std::nullopt;
  }
  proposed_ = payload;
  proposed_at_ = now;
  due_ = now + kRecordRetry;
  return Proposal{std::move(payload), complete};
}

}  // namespace coppice::replica
