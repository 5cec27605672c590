#include "voter/membership/member_changes.h"

#include <utility>

#include "common/api/errors.h"
#include "common/base/log.h"

namespace coppice::voter {
namespace {

constexpr std::size_t kAskedMax = 100;
constexpr int kNobody = -1;
// The core takes a change once it has committed an entry of its term.
constexpr Micros kRetry = 10 * kMillisecond;

}  // namespace

void MemberChanges::Ask(node::MemberQuestion question) {
  if (asked_.size() < kAskedMax) return asked_.push_back(std::move(question));
  answers_.push_back({question.call, api::ToStatus(api::EtcdError::kRequestTooManyRequests)});
}

void MemberChanges::Ask(replica::MemberVotes votes) {
  asked_.push_back({.call = {kNobody}, .change = votes});
}

void MemberChanges::TakeAnswers(std::vector<node::CoreReply>& replies) {
  for (node::MemberAnswer& answer : answers_) {
    if (answer.call.loop != kNobody) replies.emplace_back(std::move(answer));
  }
  answers_.clear();
}

// Of the first that was asked, which is over.
node::MemberAnswer& MemberChanges::Answer() {
  answers_.push_back({asked_.front().call});
  asked_.pop_front();
  return answers_.back();
}

std::optional<raft::ChangeConfig> MemberChanges::Next(const replica::Membership& members,
                                                      const MemberHealth& health) {
  StatusOr<ChangedMembers> changed = ChangeMembers(members, asked_.front().change, health);
  if (!changed.ok()) {
    Answer().status = changed.status();
    return std::nullopt;
  }
  if (changed->members == members) {
    node::MemberAnswer& answer = Answer();
    answer.member = changed->member;
    answer.members = std::move(changed->members);
    return std::nullopt;
  }
  under_way_ = {*std::move(changed), Term(), Index()};
  return raft::ChangeConfig{ConfigurationOf(under_way_->changed.members), kToken};
}

void MemberChanges::Wait(Time now) {
  retry_at_ = now + kRetry;
}

void MemberChanges::Proposed(Time now, const raft::ProposeResult& result) {
  if (!under_way_) return;
  if (const auto* accepted = std::get_if<raft::Accepted>(&result.outcome)) {
    under_way_->term = accepted->term;
    under_way_->index = accepted->index;
    return;
  }
  Withdraw();
  if (std::holds_alternative<raft::Busy>(result.outcome)) {
    Wait(now);
  } else {
    LostLead();
  }
}

void MemberChanges::Applied(std::span<const EntryPtr> entries) {
  if (!under_way_ || under_way_->index == Index()) return;
  for (const EntryPtr& entry : entries) {
    if (entry->index() != under_way_->index) continue;
    if (entry->term() == under_way_->term) Report(under_way_->changed);
    node::MemberAnswer& answer = Answer();
    const UnderWay done = *std::exchange(under_way_, std::nullopt);
    if (entry->term() != done.term) {
      answer.status = api::ToStatus(api::EtcdError::kLeaderChanged);
    } else {
      answer.member = done.changed.member;
      answer.members = done.changed.members;
    }
    return;
  }
}

// Logs the change that is first in asked_, if no client has asked for it.
void MemberChanges::Report(const ChangedMembers& changed) {
  const replica::Member* const member = changed.members.Find(changed.member);
  if (changed.replaced != NodeId()) {
    if (replacements_ != nullptr) replacements_->Add();
    COPPICE_LOG(kWarn, "voter {} lost its data directory: replaced member {:x} with {:x}",
                member->name, changed.replaced.value(), member->id.value());
  } else if (std::holds_alternative<replica::MemberVotes>(asked_.front().change)) {
    COPPICE_LOG(kInfo, "voter {} has caught up and votes as member {:x}", member->name,
                member->id.value());
  }
}

void MemberChanges::LostLead() {
  // One that was given may be in the log, and be done all the same.
  if (under_way_) Answer().status = api::ToStatus(api::EtcdError::kLeaderChanged);
  under_way_.reset();
  while (!asked_.empty()) Answer().not_leader = true;
}

}  // namespace coppice::voter
