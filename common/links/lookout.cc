#include "common/links/lookout.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"

namespace coppice::links {

Lookout::Lookout(io::Loop& loop, io::Transport& transport, const OwnLineage& own,
                 const Options& options, Owner& owner)
    : loop_(loop), transport_(transport), own_(own), options_(options), owner_(owner) {}

void Lookout::Start(const Affiliation& affiliation) {
  standing_.affiliation = affiliation;
  started_at_ = loop_.now();
  ScheduleTick();
}

Time Lookout::ServedAt() const {
  return std::max(owner_.served_at(), started_at_);
}

bool Lookout::IsServed() const {
  return loop_.now() - ServedAt() < options_.patience;
}

void Lookout::ScheduleTick() {
  timer_.At(loop_.now() + options_.every, [this] { Tick(); });
}

void Lookout::Tick() {
  if (IsServed() && !standing_.affiliation.provisional) {
    advice_.clear();
    return ScheduleTick();
  }
  Survey::Observer& observer = *this;
  survey_.emplace(loop_, transport_, owner_.Places(), /*redial=*/false, observer);
}

void Lookout::OnProgress() {
  if (survey_->complete()) timer_.At(loop_.now(), [this] { Conclude(); });
}

void Lookout::UpdateStanding() {
  const replica::Lineage& lineage = standing_.affiliation.lineage = own_.Get();
  // A proxy's other loops may have extended the lineage since this turn began.
  const Time now = loop_.Refresh();
  if (std::exchange(standing_.committed, lineage.last.index) != lineage.last.index) {
    standing_.committed_by = now;
  }
  standing_.has_history =
      owner_.served_at() != 0 || lineage.last.index != Index() || !lineage.terms->empty();
  standing_.auth_enabled = owner_.auth_enabled();
  standing_.unserved = !IsServed();
  standing_.deserted = now - std::max(ServedAt(), own_voter_seen_at_) >= kDesertedAfter;
  standing_.log_differs = standing_.unserved && owner_.log_differed_at() > owner_.served_at();
}

void Lookout::Conclude() {
  UpdateStanding();
  const Choice choice = ChooseCluster(standing_, survey_->sightings());
  survey_.reset();
  if (choice.own_voter_answered) own_voter_seen_at_ = loop_.now();
  if (choice.action == Choice::Action::kSwitch && owner_.OnReplaced(choice.next)) return;
  if (choice.action == Choice::Action::kFollow && !choice.next.provisional &&
      std::exchange(standing_.affiliation.provisional, false)) {
    owner_.OnConfirmed();
  }
  if (!choice.advice.empty() && std::exchange(advice_, choice.advice) != choice.advice) {
    COPPICE_LOG(kWarn, "{}", advice_);
  }
  ScheduleTick();
}

}  // namespace coppice::links
