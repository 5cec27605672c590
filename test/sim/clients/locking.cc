#include "test/sim/clients/locking.h"

#include <fmt/format.h>

#include <utility>

#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "test/sim/clients/account.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kStreamLocks = 9000;
constexpr std::uint64_t kStreamObservers = 9100;
constexpr std::int64_t kLockLeaseTtl = 8;  // it is never renewed
constexpr Micros kLockLeaseUse = 6 * kSecond;
constexpr Micros kLockPatienceMax = 2 * kSecond;

template <typename Request>
Request Contending(std::int64_t lease) {
  Request request;
  request.set_name(std::string(kLockName));
  request.set_lease(lease);
  return request;
}

}  // namespace

LockLoop::LockLoop(ClientWorld& world, Shared& shared)
    : world_(world),
      shared_(shared),
      rng_(shared.options.seed, kStreamLocks + static_cast<std::uint64_t>(world.index())),
      lease_((world.index() + std::int64_t{1}) << 40) {}

void LockLoop::SendLater(Kind kind, Micros delay_max) {
  world_.After(rng_.Between(0, delay_max), [this, kind] { Send(kind); });
}

void LockLoop::Send(Kind kind) {
  if (kind == Kind::kGrant) {
    ended_ = shared_.winding_down() || shared_.operations++ >= shared_.options.operations_max;
    if (ended_) return;
    ++lease_;
    lease_used_until_ = world_.LocalNow() + kLockLeaseUse;
    campaigns_ = rng_.Chance(0.6);
    holds_ = false;
  }
  const auto endpoint = rng_.Below(world_.endpoints().size());
  record_ = shared_.history.lock_calls.emplace_back(std::make_unique<LockCall>()).get();
  *record_ = {.kind = kind,
              .lease = lease_,
              .endpoint = world_.endpoints()[endpoint].name,
              .sent = world_.TrueNow()};
  CallOptions options;
  const std::string request = RequestOf(kind, options.path);
  login_ = Authorize(shared_.root, options);
  const Micros patience = DrawPatience(kind);
  if (rng_.Chance(0.5)) options.timeout = patience;
  cancel_ = world_.After(patience, [this] { Done(MakeStatus(StatusCode::kCancelled, "")); });
  response_.clear();
  call_ = world_.Open(static_cast<int>(endpoint), options, *this);
  call_->Send(request);
  call_->HalfClose();
}

// From 100 us to 2 s, with each order of magnitude about as likely as any other.
Micros LockLoop::DrawPatience(Kind kind) {
  if (kind == Kind::kGrant || kind == Kind::kRevoke || rng_.Chance(0.3)) return kLockPatienceMax;
  const Micros most = kLockPatienceMax >> rng_.Below(14);
  return rng_.Between(most / 2, most);
}

std::string LockLoop::RequestOf(Kind kind, std::string& path) {
  if (kind == Kind::kGrant) {
    path = "/etcdserverpb.Lease/LeaseGrant";
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_id(lease_);
    grant.set_ttl(kLockLeaseTtl);
    return grant.SerializeAsString();
  }
  if (kind == Kind::kRevoke) {
    path = "/etcdserverpb.Lease/LeaseRevoke";
    etcdserverpb::LeaseRevokeRequest revoke;
    revoke.set_id(lease_);
    return revoke.SerializeAsString();
  }
  if (kind == Kind::kAcquire && campaigns_) {
    path = "/v3electionpb.Election/Campaign";
    auto campaign = Contending<v3electionpb::CampaignRequest>(lease_);
    campaign.set_value("candidate");
    return campaign.SerializeAsString();
  }
  if (kind == Kind::kAcquire) {
    path = "/v3lockpb.Lock/Lock";
    return Contending<v3lockpb::LockRequest>(lease_).SerializeAsString();
  }
  if (kind == Kind::kProclaim) {
    path = "/v3electionpb.Election/Proclaim";
    v3electionpb::ProclaimRequest proclaim;
    *proclaim.mutable_leader() = leader_;
    proclaim.set_value(fmt::format("proclamation {}", ++proclamations_));
    return proclaim.SerializeAsString();
  }
  if (campaigns_) {
    path = "/v3electionpb.Election/Resign";
    v3electionpb::ResignRequest resign;
    *resign.mutable_leader() = leader_;
    return resign.SerializeAsString();
  }
  path = "/v3lockpb.Lock/Unlock";
  v3lockpb::UnlockRequest unlock;
  unlock.set_key(leader_.key());
  return unlock.SerializeAsString();
}

void LockLoop::OnEnd(const CallEnd& end) {
  world_.Cancel(cancel_);
  Done(end.status);
}

void LockLoop::Done(const Status& status) {
  record_->end = world_.TrueNow();
  record_->ok = status.ok();
  if (status.ok() && record_->kind == Kind::kAcquire) {
    record_->revision = ReadAcquisition();
    holds_ = true;
  }
  shared_.Mix(static_cast<std::uint64_t>(record_->end) * 2 + (status.ok() ? 1 : 0));
  if (shared_.root != nullptr) shared_.root->OnError(login_, MessageOf(status));
  Continue(status);
  call_.reset();
}

Revision LockLoop::ReadAcquisition() {
  if (campaigns_) {
    v3electionpb::CampaignResponse elected;
    elected.ParseFromString(response_);
    leader_ = elected.leader();
    return elected.header().revision();
  }
  v3lockpb::LockResponse locked;
  locked.ParseFromString(response_);
  leader_.set_key(locked.key());
  return locked.header().revision();
}

void LockLoop::Continue(const Status& status) {
  const Kind last = record_->kind;
  const bool lease_gone = status.code() == StatusCode::kNotFound;
  if (last == Kind::kRevoke) {
    return SendLater(status.ok() || lease_gone ? Kind::kGrant : last, 300 * kMillisecond);
  }
  const bool gives_up = !status.ok() && (last == Kind::kGrant || lease_gone || rng_.Chance(0.05));
  if (gives_up || shared_.winding_down() || world_.LocalNow() > lease_used_until_) {
    return SendLater(Kind::kRevoke, 100 * kMillisecond);
  }
  if (last == Kind::kRelease) {
    holds_ = false;
    // A few clients do not wait to learn whether their release has taken effect.
    const bool again = !status.ok() && rng_.Chance(0.8);
    return SendLater(again ? last : Kind::kAcquire, again ? 0 : 600 * kMillisecond);
  }
  const std::uint64_t choice = rng_.Below(10);
  if (!holds_ || choice < 3) return SendLater(Kind::kAcquire, 100 * kMillisecond);
  const Micros pause_max = rng_.Chance(0.5) ? 0 : 100 * kMillisecond;
  SendLater(campaigns_ && choice < 7 ? Kind::kProclaim : Kind::kRelease, pause_max);
}

ObserveLoop::ObserveLoop(ClientWorld& world, Shared& shared)
    : world_(world),
      shared_(shared),
      rng_(shared.options.seed, kStreamObservers + static_cast<std::uint64_t>(world.index())) {}

void ObserveLoop::Start() {
  if (shared_.winding_down()) return call_.reset();
  world_.After(rng_.Between(0, kSecond), [this] { Start(); });
  if (call_ != nullptr && rng_.Chance(0.95)) return;
  const auto endpoint = rng_.Below(world_.endpoints().size());
  record_ = shared_.history.observers.emplace_back(std::make_unique<ObserveRecord>()).get();
  record_->endpoint = world_.endpoints()[endpoint].name;
  CallOptions options;
  options.path = "/v3electionpb.Election/Observe";
  Authorize(shared_.root, options);
  v3electionpb::LeaderRequest request;
  request.set_name(std::string(kLockName));
  call_ = world_.Open(static_cast<int>(endpoint), options, *this);
  call_->Send(request.SerializeAsString());
  call_->HalfClose();
}

void ObserveLoop::OnMessage(std::string_view message) {
  v3electionpb::LeaderResponse response;
  response.ParseFromString(std::string(message));
  record_->leaders.push_back({world_.TrueNow(), response.header().revision(),
                              mvcc::testing::ParseKv(response.kv().SerializeAsString())});
  shared_.Mix(message);
}

}  // namespace coppice::sim
