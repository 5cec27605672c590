#include "proxy/pool/connection_plan.h"

#include <algorithm>
#include <utility>

#include "proxy/routing/distance.h"

namespace coppice::proxy {
namespace {

constexpr Micros kSurveyTimeout = 3 * kSecond;
constexpr Micros kSurveyRetry = 60 * kSecond;
constexpr Micros kMeasurementKept = 600 * kSecond;

}  // namespace

std::vector<ConnectionPlan::Learner>::iterator ConnectionPlan::Find(NodeId id) {
  const auto it = std::lower_bound(learners_.begin(), learners_.end(), id,
                                   [](const Learner& learner, NodeId x) { return learner.id < x; });
  return it != learners_.end() && it->id == id ? it : learners_.end();
}

bool ConnectionPlan::IsRegistered(NodeId id) const {
  return std::binary_search(learners_.begin(), learners_.end(), Learner{id},
                            [](const Learner& a, const Learner& b) { return a.id < b.id; });
}

void ConnectionPlan::SetLearners(std::vector<NodeId> learners) {
  const bool same = std::equal(learners.begin(), learners.end(), learners_.begin(), learners_.end(),
                               [](NodeId id, const Learner& learner) { return id == learner.id; });
  if (same) return;
  std::vector<Learner> next;
  next.reserve(learners.size());
  for (const NodeId id : learners) {
    const auto known = Find(id);
    next.push_back(known == learners_.end() ? Learner{id} : *known);
  }
  learners_ = std::move(next);
  watches_moved_ = true;
}

void ConnectionPlan::SetOwnZone(const std::vector<NodeId>& learners) {
  for (Learner& learner : learners_) {
    learner.own_zone = std::binary_search(learners.begin(), learners.end(), learner.id);
  }
}

void ConnectionPlan::Heard(Time now, const Backend& learner) {
  Link& link = links_[learner.state.id];
  link.up = true;
  link.serves = learner.serves() && !learner.outlier.ejected();
  const auto it = Find(learner.state.id);
  if (it == learners_.end()) return;
  it->overloaded = learner.state.overloaded;
  it->survey_at = now + kMeasurementKept;
  if (std::exchange(it->round_trip, learner.round_trip) == kNever) MarkFar();
}

void ConnectionPlan::MarkFar() {
  Micros nearest = nearest_connected_;
  for (const Learner& learner : learners_) {
    if (!learner.passed) nearest = std::min(nearest, learner.round_trip);
  }
  zone_serves_ = std::any_of(learners_.begin(), learners_.end(), [&](const Learner& learner) {
    return learner.own_zone && !learner.passed && !IsFar(learner.round_trip, nearest);
  });
  for (Learner& learner : learners_) {
    const bool far = (zone_serves_ && !learner.own_zone) || IsFar(learner.round_trip, nearest);
    if (std::exchange(learner.far, far) != far) watches_moved_ = true;
  }
}

void ConnectionPlan::Lost(Time now, NodeId learner) {
  const auto it = links_.find(learner);
  if (it == links_.end()) return;
  it->second.up = it->second.serves = false;
  it->second.down_since = now;
  if (const auto listed = Find(learner); listed != learners_.end()) listed->overloaded = false;
}

void ConnectionPlan::Read(Time now, NodeId learner) {
  const auto it = links_.find(learner);
  if (it == links_.end()) return;
  it->second.read_until = it->second.kept_until = now + options_.unused_for;
}

void ConnectionPlan::Keep(Time now, NodeId learner) {
  const auto it = links_.find(learner);
  if (it != links_.end()) it->second.kept_until = now + options_.unused_for;
}

void ConnectionPlan::Want(Time now, NodeId id) {
  const auto [it, added] = links_.try_emplace(id);
  if (added) it->second.down_since = now;
  it->second.kept_until = now + options_.unused_for;
  wanted_.insert(id);
}

bool ConnectionPlan::Unreached(Time now, const Link& link) const {
  return !link.up && now - link.down_since > options_.reach_within;
}

void ConnectionPlan::PassOverSome(Time now) {
  const bool any_serves = nearest_connected_ != kNever ||
                          std::any_of(links_.begin(), links_.end(),
                                      [](const auto& item) { return item.second.serves; });
  for (const auto& [id, link] : links_) {
    const auto it = Find(id);
    if (it == learners_.end()) continue;
    const bool pass = link.up ? !link.serves && any_serves : Unreached(now, link);
    if (std::exchange(it->passed, pass) != pass) watches_moved_ = true;
  }
}

void ConnectionPlan::LackRoom(Time now) {
  if (all()) return;
  for (const auto& [id, link] : links_) {
    const bool on_its_way = !link.up && !Unreached(now, link) && wanted_.contains(id);
    if (on_its_way) return;
  }
  const Learner* next_far = nullptr;
  bool far_unused = false;
  std::size_t added = 0;
  for (const Learner& learner : learners_) {
    if (learner.passed) continue;
    if (wanted_.contains(learner.id)) {
      far_unused = far_unused || (learner.far && now >= links_.at(learner.id).read_until);
    } else if (!learner.far) {
      Want(now, learner.id);
      if (++added == options_.added_at_once) return;
    } else if (next_far == nullptr) {
      next_far = &learner;
    }
  }
  // Reads go to a far learner only after a long wait, so one in reserve is enough.
  if (added == 0 && next_far != nullptr && !far_unused) Want(now, next_far->id);
}

std::vector<WatchCandidate> ConnectionPlan::WatchCandidates(NodeId except, bool served) const {
  std::vector<WatchCandidate> candidates;
  for (const Learner& learner : learners_) {
    if (learner.passed || learner.far) continue;
    candidates.push_back({learner.id, learner.id == except || (learner.overloaded && !served)});
  }
  return candidates;
}

ConnectionPlan::Dialing ConnectionPlan::WantForWatch(Time now, NodeId learner) {
  const bool added = !wanted_.contains(learner);
  Want(now, learner);
  const Link& link = links_.at(learner);
  return {added, !link.up && now - link.down_since < options_.wait_max};
}

bool ConnectionPlan::Update(Time now) {
  wanted_.clear();
  PassOverSome(now);
  MarkFar();
  if (all()) {
    for (const Learner& learner : learners_) Want(now, learner.id);
  } else {
    WantFirst(now);
    WantNeeded(now);
    WantSpare(now);
    Survey(now);
  }
  ForgetLinks();
  if (told_ == wanted_) return false;
  told_ = wanted_;
  return true;
}

// Without a link nothing would show that a learner serves again, so it gets another chance.
void ConnectionPlan::ForgetLinks() {
  std::erase_if(links_, [this](const auto& item) {
    if (item.second.up || wanted_.contains(item.first)) return false;
    if (const auto it = Find(item.first); it != learners_.end()) it->passed = false;
    return true;
  });
}

void ConnectionPlan::WantFirst(Time now) {
  std::size_t serving = 0;
  std::size_t tried = 0;
  std::size_t awaited = 0;
  for (const Learner& learner : learners_) {
    if (learner.far) continue;
    const bool nearer = learner.own_zone || IsFar(nearest_connected_, learner.round_trip) ||
                        (nearest_connected_ == kNever && learner.round_trip != kNever);
    if (serving < options_.first && tried++ < 2 * options_.first) {
      Want(now, learner.id);
      if (!learner.passed) ++serving;
    } else if (learner.passed && nearer && awaited++ < options_.first) {
      Want(now, learner.id);  // it will be preferred to all others as soon as it serves
    }
  }
}

void ConnectionPlan::WantNeeded(Time now) {
  for (const auto& [id, link] : links_) {
    if (link.kept_until == 0 || !IsRegistered(id)) continue;
    if (now < link.kept_until || Unreached(now, link)) wanted_.insert(id);
  }
}

void ConnectionPlan::Survey(Time now) {
  const bool one_region = std::all_of(learners_.begin(), learners_.end(), [](const Learner& each) {
    return each.round_trip == kNever || each.round_trip <= kNearMargin;
  });
  if (one_region || zone_serves_) return;
  std::size_t surveyed = 0;
  for (Learner& learner : learners_) {
    if (now < learner.survey_at || wanted_.contains(learner.id)) continue;
    const auto [it, added] = links_.try_emplace(learner.id);
    if (added) it->second.down_since = now;
    if (!it->second.up && now - it->second.down_since > kSurveyTimeout) {
      learner.survey_at = now + kSurveyRetry;
      continue;
    }
    wanted_.insert(learner.id);
    if (++surveyed == options_.surveyed_at_once) return;
  }
}

void ConnectionPlan::WantSpare(Time now) {
  std::size_t spare = 0;
  for (const auto& [id, link] : links_) {
    if (spare == options_.spare) return;
    if (!link.up || now < link.read_until || !IsRegistered(id) || Find(id)->far) continue;
    wanted_.insert(id);
    ++spare;
  }
}

bool ConnectionPlan::TakeWatchesMoved() {
  return std::exchange(watches_moved_, false) && !all();
}

}  // namespace coppice::proxy
