#include "common/links/cluster_finder.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"

namespace coppice::links {
namespace {

constexpr Micros kWaitForSilent = kSecond;
constexpr Micros kPauseWhileUndecided = 500 * kMillisecond;

}  // namespace

ClusterFinder::ClusterFinder(io::Loop& loop, io::Transport& transport,
                             std::vector<api::Url> upstreams, Callbacks callbacks)
    : loop_(loop),
      transport_(transport),
      callbacks_(std::move(callbacks)),
      upstreams_(std::move(upstreams)) {}

void ClusterFinder::Start() {
  Ask();
  if (callbacks_.look_again) LookAgain();
}

void ClusterFinder::Ask() {
  timer_.Cancel();
  decide_by_ = kNever;
  std::vector<Survey::Place> places;
  places.reserve(upstreams_.size());
  for (const api::Url& url : upstreams_) places.push_back({url.Address(), /*upstream=*/true});
  Survey::Observer& observer = *this;
  survey_.emplace(loop_, transport_, std::move(places), /*redial=*/true, observer);
}

void ClusterFinder::LookAgain() {
  look_timer_.At(loop_.now() + kLookAgainEvery, [this] { LookAgain(); });
  std::vector<api::Url> upstreams = callbacks_.look_again();
  if (upstreams.empty()) return;
  upstreams_ = std::move(upstreams);
  failures_.clear();
  Ask();
}

void ClusterFinder::OnProgress() {
  has_answer_ = true;
  decide_by_ = std::min(decide_by_, loop_.now() + kWaitForSilent);
  timer_.At(loop_.now(), [this] { Decide(); });
}

void ClusterFinder::OnUnreachable(const PeerAddress& address, const Status& reason) {
  if (std::exchange(failures_[address], reason.code()) == reason.code()) return;
  if (callbacks_.unreachable) callbacks_.unreachable(address, reason);
}

void ClusterFinder::Decide() {
  const Time now = loop_.now();
  const std::vector<Sighting> sightings = survey_->sightings();
  // Only an unchanged wait counts, or an election during a long tie would decide it.
  Choice choice = ChooseCluster({}, sightings);
  if (choice.advice == advice_ && now - kUnservedAfter >= advice_since_) {
    choice = ChooseCluster({.unserved = true}, sightings);
  }
  const bool follows = choice.action == Choice::Action::kFollow;
  // A majority without a leader may have a forced successor at a slower address.
  const bool settled = follows && !choice.next.provisional &&
                       std::ranges::any_of(sightings, [&](const Sighting& node) {
                         return node.has_leader && node.cluster_id == choice.next.cluster_id;
                       });
  if (!settled && !survey_->complete() && now < decide_by_) {
    return timer_.At(decide_by_, [this] { Decide(); });
  }
  survey_.reset();
  if (follows) {
    look_timer_.Cancel();
    return callbacks_.found(choice.next);
  }
  timer_.At(now + kPauseWhileUndecided, [this] { Ask(); });
  if (choice.advice.empty() || choice.advice == advice_) return;
  advice_ = choice.advice;
  advice_since_ = now;
  COPPICE_LOG(kWarn, "{}", advice_);
  if (callbacks_.undecided) callbacks_.undecided(advice_);
}

}  // namespace coppice::links
