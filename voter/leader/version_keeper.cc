#include "voter/leader/version_keeper.h"

#include <algorithm>
#include <utility>

#include "common/base/control_entry.h"

namespace coppice::voter {
namespace {

using replica::ClusterVersion;
using replica::NodeVersion;
using replica::VersionDelta;

constexpr Micros kRecordPause = 100 * kMillisecond;  // nodes that join together share an entry
constexpr Micros kRecordRetry = kSecond;             // a full proposal queue drops the entry
constexpr Micros kReportKept = 10 * kSecond;         // of a node that is not registered
constexpr std::size_t kReportsMax = 65536;

}  // namespace

void VersionKeeper::Received(Time now, const replica::RenewBundle& bundle) {
  for (const replica::Renewal& renewal : bundle.renewals) {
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
  const ControlKind kind = ControlKindOf(payload);
  if (kind == ControlKind::kClusterVersion) MembersChanged();
  VersionDelta delta;
  if (kind != ControlKind::kVersionDelta || !DecodeVersionDelta(payload, delta)) return;
  for (const auto& [id, node] : delta) NodeChanged(id);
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

void VersionKeeper::MarkAll(const ClusterVersion& applied, Members members) {
  marked_.insert(self_);
  for (const auto& [id, version] : applied.nodes) marked_.insert(id);
  for (const replica::Registration& member : members) marked_.insert(member.id);
}

std::optional<NodeVersion> VersionKeeper::Wanted(NodeId id, const ClusterVersion& applied,
                                                 Members members) const {
  if (id == self_) return NodeVersion{kOwnVersion};
  const auto member =
      std::partition_point(members.begin(), members.end(),
                           [id](const replica::Registration& other) { return other.id < id; });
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
  return applied.term != term_ || applied.storage != storage_ ||
         applied.downgrade != downgrade_.value_or(applied.downgrade) ||
         (applied.downgrade != 0 && !delta.empty());
}

ClusterVersion VersionKeeper::Complete(ClusterVersion record, const VersionDelta& delta,
                                       Members members) {
  record.term = term_;
  record.downgrade = downgrade_.value_or(record.downgrade);
  for (const auto& [id, node] : delta) record.Set(id, node);
  // A voter that runs the target holds the cluster version down itself. An earlier release may have
  // left a target that this one cannot run beside.
  if (record.downgrade < kPreviousVersion || record.HasVoterAt(record.downgrade, members)) {
    downgrade_ = record.downgrade = 0;
  }
  storage_ = record.storage;
  return record;
}

std::optional<std::string> VersionKeeper::Step(Time now, const ClusterVersion& applied,
                                               Members members) {
  if (now < NextDeadline()) return std::nullopt;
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
  return payload;
}

}  // namespace coppice::voter
