#include "common/node/requests/leader_forwarder.h"

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/base/mutant.h"

namespace coppice::node {
namespace {

constexpr Micros kTick = 100 * kMillisecond;
// A node says each 100 ms how it is to those who ask it for something.
constexpr Micros kSilenceMax = 250 * kMillisecond;
constexpr int kForwardedPerTurnMax = 1000;  // requests sent or given up: some milliseconds of work

}  // namespace

LeaderForwarder::LeaderForwarder(io::Loop& loop, io::Transport& transport, Rng rng,
                                 std::function<void(Time)> on_down)
    : loop_(loop), transport_(transport), rng_(rng), on_down_(std::move(on_down)) {}

LeaderForwarder::~LeaderForwarder() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void LeaderForwarder::ToLeader(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (backend_ == nullptr) Connect();
  if (timer_ == 0) Tick();
  if (backend_ != nullptr && backend_->up()) return backend_->Send(request, std::move(replier));
  links::Unanswered held;
  held.request = request;
  held.request.CopyTo(held.kept);
  held.replier = std::move(replier);
  waiting_.Add(std::move(held));
}

bool LeaderForwarder::LeaderAddress(api::Url& out) const {
  if (facts_ != nullptr && facts_->leader != NodeId() && facts_->members != nullptr) {
    for (const replica::Registration& member : *facts_->members) {
      if (member.id != facts_->leader || member.peer_urls.empty()) continue;
      const auto url = api::ParseUrl("peer", member.peer_urls.front());
      if (url.ok()) {
        out = *url;
        return true;
      }
    }
  }
  return false;
}

void LeaderForwarder::Connect() {
  api::Url address;
  by_fallback_ = !LeaderAddress(address);
  if (by_fallback_) {
    if (fallback_.empty()) return;
    address = fallback_[next_fallback_++ % fallback_.size()];
  }
  if (backend_ != nullptr && address == address_) return;
  if (backend_ != nullptr) retired_.push_back({std::move(backend_), loop_.now()});
  address_ = address;
  SetDown(false);  // each address gets its own time to connect
  links::Link::Options options;
  options.host = address.host;
  options.port = address.port;
  if (!by_fallback_) {
    options.node_id = facts_->leader.value();
    for (const replica::Registration& member : *facts_->members) {
      if (member.id != facts_->leader) continue;
      options.alternates = api::AlternatesTo(address, member.peer_urls);
    }
  }
  backend_ = std::make_unique<links::Backend>(loop_, transport_, options, *this, Rng(rng_.Next()));
  backend_->Start();
}

void LeaderForwarder::FactsChanged(const FactsPtr& facts) {
  const bool moved = facts_ == nullptr || facts_->leader != facts->leader;
  facts_ = facts;
  api::Url leader;
  if (backend_ != nullptr && (moved || (by_fallback_ && LeaderAddress(leader)))) Connect();
  if (backend_ != nullptr && backend_->up() && SendWaiting()) TickAt(loop_.now());
}

// True if there are more than one turn sends.
bool LeaderForwarder::SendWaiting() {
  waiting_.BeginSweep();
  for (int i = 0; i < kForwardedPerTurnMax && waiting_.sweeping(); ++i) {
    links::Unanswered held = waiting_.TakeSwept();
    if (held.replier->IsAwaited()) {
      backend_->Send(held.Renew(), std::move(held.replier));
    } else {
      held.replier->Fail(api::ToStatus(api::EtcdError::kCanceled));
    }
  }
  return waiting_.sweeping();
}

void LeaderForwarder::SetDown(bool down) {
  if (std::exchange(down_, down) != down) on_down_(down ? loop_.now() : kNever);
}

void LeaderForwarder::OnUp(links::Backend& backend) {
  if (&backend != backend_.get()) return;
  SetDown(false);
  if (SendWaiting()) TickAt(loop_.now());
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

void LeaderForwarder::OnFrame(links::Backend& backend, const io::Frame& /*frame*/) {
  for (Retired& old : retired_) {
    if (old.backend.get() == &backend) old.heard_at = loop_.now();
  }
}

void LeaderForwarder::GiveUpSilent() {
  for (const Retired& old : retired_) {
    if (loop_.now() - old.heard_at < kSilenceMax) continue;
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
  retired_.erase(std::remove_if(retired_.begin(), retired_.end(),
                                [](const Retired& old) { return old.backend->outstanding() == 0; }),
                 retired_.end());
  // After a pause of this process, what others said meanwhile may be unread.
  if (loop_.now() - tick_at_ < kTick) GiveUpSilent();
  bool more = Expire(loop_.now());
  if (backend_ != nullptr && backend_->up()) more = SendWaiting() || more;
  if (backend_ == nullptr) Connect();
  SetDown(backend_ != nullptr && !backend_->up());
  TickAt(more ? loop_.now() : loop_.now() + kTick);
}

// True if there are more than one turn ends.
bool LeaderForwarder::Expire(Time now) {
  bool more = backend_ != nullptr && backend_->Expire(now);
  for (const Retired& old : retired_) more = old.backend->Expire(now) || more;
  for (int i = 0; i < kForwardedPerTurnMax && waiting_.NextDeadline() <= now; ++i) {
    waiting_.TakeExpired(now).replier->FailNotProposed(api::ToStatus(api::EtcdError::kTimeout));
  }
  return more || waiting_.NextDeadline() <= now;
}

void LeaderForwarder::TickAt(Time when) {
  if (timer_ != 0) loop_.Cancel(timer_);
  tick_at_ = when;
  timer_ = loop_.RunAt(when, [this] {
    timer_ = 0;
    Tick();
  });
}

}  // namespace coppice::node
