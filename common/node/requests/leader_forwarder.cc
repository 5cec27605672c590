#include "common/node/requests/leader_forwarder.h"

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/base/backoff.h"
#include "common/base/mutant.h"

namespace coppice::node {
namespace {

constexpr Micros kTick = 100 * kMillisecond;
// A node says each 100 ms how it is to those who ask it for something.
constexpr Micros kSilenceMax = 250 * kMillisecond;
// A dial or an election usually takes less.
constexpr Micros kDetourAfter = 300 * kMillisecond;
constexpr Micros kDetourIdleMax = 10 * kSecond;
constexpr int kForwardedPerTurnMax = 1000;  // requests sent or given up: some milliseconds of work

// A slow follower's store may not have the leader among its members yet.
const std::vector<std::string>& LeaderUrlsIn(const Facts& facts) {
  if (facts.members == nullptr || !facts.leader_urls.empty()) return facts.leader_urls;
  const auto leader = std::ranges::find(*facts.members, facts.leader, &replica::Registration::id);
  return leader == facts.members->end() ? facts.leader_urls : leader->peer_urls;
}

}  // namespace

LeaderForwarder::LeaderForwarder(io::Loop& loop, io::Transport& transport, Rng rng,
                                 std::function<void(Time)> on_down)
    : loop_(loop), transport_(transport), rng_(rng), on_down_(std::move(on_down)) {}

void LeaderForwarder::ToLeader(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (backend_ == nullptr) Connect();
  if (!timer_.pending()) Tick();
  asked_at_ = loop_.now();
  if (links::Backend* route = RouteFor(request.hops))
    return route->Send(request, std::move(replier));
  links::Unanswered held;
  held.request = request;
  held.request.CopyTo(held.kept);
  held.replier = std::move(replier);
  waiting_.Add(std::move(held));
}

bool LeaderForwarder::FindDetour(std::uint8_t hops) {
  asked_at_ = loop_.now();
  if (!timer_.pending()) TickAt(loop_.now());
  return MayDetour(hops);
}

bool LeaderForwarder::ReachesLeader() const {
  return facts_ != nullptr && facts_->leader != NodeId() &&
         IsResponsive(backend_.get(), loop_.now());
}

// A learner also serves proxies and the learners below it. StateAccess limits their hops.
bool LeaderForwarder::MayDetour(std::uint8_t hops) const {
  return detour_.usable() && (hops == 0 || facts_->learner);
}

links::Backend* LeaderForwarder::RouteFor(std::uint8_t hops) const {
  if (!ReachesLeader() && MayDetour(hops)) return detour_.backend();
  return IsResponsive(backend_.get(), loop_.now()) ? backend_.get() : nullptr;
}

void LeaderForwarder::MaintainDetour() {
  if (facts_ == nullptr) return;
  const Time now = loop_.now();
  unreached_since_ =
      facts_->is_leader || ReachesLeader() ? kNever : std::min(unreached_since_, now);
  if (waiting_.size() > 0) asked_at_ = now;
  const bool needed = unreached_since_ <= now - kDetourAfter && now - asked_at_ < kDetourIdleMax;
  if (auto old = needed ? detour_.Search(*facts_, fallback_, rng_) : detour_.End()) {
    RequeueKeepAlives(*old);
    retired_.push_back({std::move(old)});
  }
  if (detour_.usable() && backend_ != nullptr && !IsResponsive(backend_.get(), now)) {
    RequeueKeepAlives(*backend_);
  }
}

// Unlike a write, a keep-alive may be sent twice.
void LeaderForwarder::RequeueKeepAlives(links::Backend& from) {
  for (links::Unanswered& request : from.WithdrawAll(api::Method::kLeaseKeepAlive)) {
    waiting_.Add(std::move(request));
  }
}

bool LeaderForwarder::LeaderAddress(api::Url& out) const {
  if (facts_ == nullptr || facts_->leader == NodeId()) return false;
  const std::vector<std::string>& urls = LeaderUrlsIn(*facts_);
  if (urls.empty()) return false;
  const auto url = api::ParseUrl("peer", urls.front());
  if (url.ok()) out = *url;
  return url.ok();
}

// Each fallback is dialed once without a pause. After that, they share one backoff.
Micros LeaderForwarder::NextFallbackPause(const links::Link::Options& options) {
  if (std::exchange(up_since_, kNever) <= loop_.now() - options.pause_max) fallbacks_tried_ = 0;
  const std::size_t tried = fallbacks_tried_++;
  if (tried < fallback_.size()) return 0;
  const Micros pause =
      Backoff(options.pause_min, options.pause_max).After(tried - fallback_.size());
  return rng_.Between(pause / 2, pause);
}

void LeaderForwarder::Connect() {
  api::Url address;
  const bool was_fallback = std::exchange(by_fallback_, !LeaderAddress(address));
  if (by_fallback_) {
    if (fallback_.empty()) return;
    address = fallback_[next_fallback_++ % fallback_.size()];
  }
  // A leader that has just become known does not wait for the fallbacks' backoff.
  const bool found_leader = was_fallback && !by_fallback_;
  if (backend_ != nullptr && address == address_ && (backend_->up() || !found_leader)) return;
  if (backend_ != nullptr) retired_.push_back({std::move(backend_), loop_.now()});
  address_ = address;
  SetDown(false);  // each address gets its own time to connect
  links::Link::Options options;
  options.host = address.host;
  options.port = address.port;
  if (by_fallback_) {
    options.first_pause = NextFallbackPause(options);
  } else {
    options.node_id = facts_->leader.value();
    options.alternates = api::AlternatesTo(address, LeaderUrlsIn(*facts_));
  }
  backend_ = std::make_unique<links::Backend>(loop_, transport_, options, *this, Rng(rng_.Next()));
  backend_->Start();
}

void LeaderForwarder::FactsChanged(const FactsPtr& facts) {
  const bool moved = facts_ == nullptr || facts_->leader != facts->leader;
  facts_ = facts;
  api::Url leader;
  if (backend_ != nullptr && (moved || (by_fallback_ && LeaderAddress(leader)))) Connect();
  if (SendWaiting()) TickAt(loop_.now());
}

// True if there are more than one turn sends.
bool LeaderForwarder::SendWaiting() {
  if (RouteFor(0) == nullptr) return false;
  waiting_.BeginSweep();
  for (int i = 0; i < kForwardedPerTurnMax && waiting_.sweeping(); ++i) {
    links::Unanswered held = waiting_.TakeSwept();
    if (!held.replier->IsAwaited()) {
      held.replier->Fail(api::ToStatus(api::EtcdError::kCanceled));
    } else if (links::Backend* route = RouteFor(held.request.hops)) {
      route->Send(held.Renew(), std::move(held.replier));
    } else {
      waiting_.Add(std::move(held));
    }
  }
  return waiting_.sweeping();
}

void LeaderForwarder::SetDown(bool down) {
  if (std::exchange(down_, down) != down) on_down_(down ? loop_.now() : kNever);
}

void LeaderForwarder::OnUp(links::Backend& backend) {
  if (&backend != backend_.get()) return;
  up_since_ = loop_.now();
  SetDown(false);
}

void LeaderForwarder::OnDown(links::Backend& backend, const Status& reason,
                             std::vector<links::Unanswered> left) {
  for (links::Unanswered& lost : left) {
    lost.replier->Fail(
        MakeStatus(StatusCode::kUnavailable,
                   "etcdserver: the connection to the leader was lost and the outcome "
                   "of this request is unknown: " +
                       std::string(MessageOf(reason))));
  }
  if (&backend == backend_.get() && !fallback_.empty()) Connect();
}

void LeaderForwarder::OnNotProposed(links::Backend& /*backend*/, links::Unanswered request) {
  waiting_.Add(std::move(request));  // the next tick, or the next leader, takes it
}

void LeaderForwarder::OnFrame(links::Backend& backend, const io::Frame& frame) {
  detour_.OnFrame(backend, frame);
  if (&backend == backend_.get() && SendWaiting()) TickAt(loop_.now());
}

void LeaderForwarder::GiveUpSilent() {
  for (const Retired& old : retired_) {
    if (std::max(old.deposed_at, old.backend->received_at()) > loop_.now() - kSilenceMax) continue;
    RequeueKeepAlives(*old.backend);
    for (links::Unanswered& lost :
         old.backend->Withdraw([](const api::Replier&) { return true; })) {
      if (COPPICE_MUTANT(kRepeatAtNewLeader)) {
        waiting_.Add(std::move(lost));
        continue;
      }
      lost.replier->Fail(api::ToStatus(api::EtcdError::kTimeoutDueToLeaderFail));
    }
  }
}

void LeaderForwarder::Tick() {
  std::erase_if(retired_, [](const Retired& old) { return old.backend->outstanding() == 0; });
  // After a pause of this process, what others said meanwhile may be unread.
  if (loop_.now() - tick_at_ < kTick) GiveUpSilent();
  bool more = Expire(loop_.now());
  MaintainDetour();
  more = SendWaiting() || more;
  if (backend_ == nullptr && waiting_.size() > 0) Connect();
  SetDown(backend_ != nullptr && !backend_->up());
  TickAt(more ? loop_.now() : loop_.now() + kTick);
}

// True if there are more than one turn ends.
bool LeaderForwarder::Expire(Time now) {
  bool more = backend_ != nullptr && backend_->Expire(now);
  if (detour_.backend() != nullptr) more = detour_.backend()->Expire(now) || more;
  for (const Retired& old : retired_) more = old.backend->Expire(now) || more;
  for (int i = 0; i < kForwardedPerTurnMax && waiting_.NextDeadline() <= now; ++i) {
    waiting_.TakeExpired(now).replier->FailNotProposed(api::ToStatus(api::EtcdError::kTimeout));
  }
  return more || waiting_.NextDeadline() <= now;
}

void LeaderForwarder::TickAt(Time when) {
  tick_at_ = when;
  timer_.At(when, [this] { Tick(); });
}

}  // namespace coppice::node
