#include "test/sim/clients/patient.h"

#include <fmt/format.h>

#include <utility>

#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "test/sim/clients/record.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kStreamPatients = 9200;
constexpr std::int64_t kPatientLeaseTtl = 600;  // it outlasts any round
constexpr Micros kRoundPauseMax = 4 * kSecond;
constexpr Micros kCrowdPatience = 1500 * kMillisecond;

template <typename Response>
Response Parsed(std::string_view bytes) {
  Response response;
  response.ParseFromString(std::string(bytes));
  return response;
}

}  // namespace

Patient::Patient(const PatientWorld& world, const Options& options)
    : world_(world),
      options_(options),
      key_(fmt::format("{}{}", kPatientKeys, options.number)),
      rng_(options.seed, kStreamPatients + static_cast<std::uint64_t>(options.number)),
      lease_((options.number + std::int64_t{1}) << 52),
      calls_(world, options.healthy, Rng(rng_.Next(), 0)) {}

void Patient::Start() {
  calls_.After(rng_.Between(0, kRoundPauseMax), [this] { BeginRound(); });
}

void Patient::Next() {
  in_round_ = !steps_.empty();
  if (!in_round_) return Start();
  const std::function<void()> step = std::move(steps_.front());
  steps_.pop_front();
  step();
}

void Patient::AddCall(Ask ask, PatientCalls::Then then) {
  ask.confined = confined_;
  Add([this, ask = std::move(ask), then = std::move(then)] {
    calls_.Insist(ask, [this, then](const Reply& reply) {
      if (then != nullptr) then(reply);
      Next();
    });
  });
}

void Patient::BeginRound() {
  if (stopped_) return;
  ++lease_;
  confined_ = rng_.Chance(0.3);
  Add([this] { calls_.LogIn(options_.healthy, [this](const Reply& /*reply*/) { Next(); }); });
  AddCall(Put(options_.endpoint), [this](const Reply& reply) {
    written_ = Parsed<etcdserverpb::PutResponse>(reply.message).header().revision();
  });
  if (!at_slow_node()) {
    AddReads();
    Add([this] { Watch(); });
    if (confined_) AddNamespaceCheck();
  }
  AddCall(Grant());
  AddCall(KeepAlive());
  const bool campaigns = rng_.Chance(0.5);
  Add([this, campaigns] { Acquire(campaigns); });
  Add([this, campaigns] { Release(campaigns); });
  AddCall(Revoke(options_.endpoint));
  Next();
}

void Patient::AddReads() {
  for (const auto& [kind, consistency] : {std::pair{"core-linearizable-reads", "linearizable"},
                                          {"core-leased-reads", "leased"},
                                          {"core-bounded-reads", "bounded"},
                                          {"core-serializable-reads", "serializable"}}) {
    Add([this, kind = kind, consistency = consistency] {
      Ask ask = Get(key_);
      ask.kind = kind;
      ask.confined = confined_;
      ask.options.consistency = consistency;
      if (ask.options.consistency == "bounded") ask.options.max_staleness = "2s";
      if (rng_.Chance(0.5)) ask.options.min_revision = std::to_string(written_);
      calls_.Insist(std::move(ask), [this](const Reply& /*reply*/) { Next(); });
    });
  }
}

// The namespace shows the key without its prefix, and no key of the other clients.
void Patient::AddNamespaceCheck() {
  etcdserverpb::RangeRequest all;
  all.set_key(std::string(1, '\0'));
  all.set_range_end(all.key());
  const Ask list =
      AskFor("core-reads-in-a-namespace", options_.endpoint, "/etcdserverpb.KV/Range", all);
  AddCall(list, [this](const Reply& reply) {
    const auto range = Parsed<etcdserverpb::RangeResponse>(reply.message);
    bool found = false;
    for (const auto& kv : range.kvs()) {
      found = found || kv.key() == key_;
      if (!kv.key().starts_with(kPatientKeys)) world_.violated("namespace", "it shows " + kv.key());
    }
    if (!found) world_.violated("namespace", "it lacks " + key_);
  });
  Add([this] {
    calls_.Insist(Get(std::string(kNamespace) + key_), [this](const Reply& reply) {
      if (Parsed<etcdserverpb::RangeResponse>(reply.message).count() != 1) {
        world_.violated("namespace", key_ + " was written without the prefix");
      }
      Next();
    });
  });
}

// The event is usually written after the watch has begun. Other clients may compact it.
void Patient::Watch() {
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(key_);
  request.mutable_create_request()->set_start_revision(written_ + 1);
  Ask watch = AskFor("core-watches", options_.endpoint, "/etcdserverpb.Watch/Watch", request);
  watch.confined = confined_;
  watch.completes = [this](std::string_view message) {
    const auto response = Parsed<etcdserverpb::WatchResponse>(message);
    for (const auto& event : response.events()) {
      if (event.kv().key() == key_) continue;
      world_.violated("namespace", fmt::format("a watch of {} got {}", key_, event.kv().key()));
    }
    return !response.events().empty() || response.compact_revision() != 0;
  };
  calls_.Insist(std::move(watch), [this](const Reply& /*reply*/) { Next(); });
  Ask put = Put(options_.endpoint);
  put.confined = confined_;
  calls_.After(100 * kMillisecond,
               [this, put] { calls_.Insist(put, [](const Reply& /*reply*/) {}); });
}

void Patient::Acquire(bool campaigns) {
  // A late attempt of an earlier round may still queue for that round's name.
  const std::string name = fmt::format("{}/{:x}", key_, lease_);
  v3electionpb::CampaignRequest campaign;
  campaign.set_name(name);
  campaign.set_lease(lease_);
  v3lockpb::LockRequest lock;
  lock.set_name(name);
  lock.set_lease(lease_);
  Ask ask = campaigns ? AskFor("core-campaigns", options_.healthy,
                               "/v3electionpb.Election/Campaign", campaign)
                      : AskFor("core-locks", options_.healthy, "/v3lockpb.Lock/Lock", lock);
  ask.confined = confined_;
  calls_.Insist(std::move(ask), [this, campaigns](const Reply& reply) {
    acquired_once_ = reply.attempts == 1;
    if (campaigns) {
      leader_ = Parsed<v3electionpb::CampaignResponse>(reply.message).leader();
    } else {
      leader_.set_key(Parsed<v3lockpb::LockResponse>(reply.message).key());
    }
    Next();
  });
}

void Patient::Release(bool campaigns) {
  v3electionpb::ResignRequest resign;
  *resign.mutable_leader() = leader_;
  v3lockpb::UnlockRequest unlock;
  unlock.set_key(leader_.key());
  const std::string_view kind = at_slow_node() ? "core-releases-at-a-slow-node" : "core-releases";
  Ask release = campaigns ? AskFor(kind, options_.endpoint, "/v3electionpb.Election/Resign", resign)
                          : AskFor(kind, options_.endpoint, "/v3lockpb.Lock/Unlock", unlock);
  v3electionpb::ProclaimRequest proclaim;
  *proclaim.mutable_leader() = leader_;
  etcdserverpb::PutRequest put;
  put.set_key(leader_.key());
  put.set_ignore_lease(true);  // so it fails once the key is gone
  Ask update = campaigns ? AskFor("", options_.healthy, "/v3electionpb.Election/Proclaim", proclaim)
                         : AskFor("", options_.healthy, "/etcdserverpb.KV/Put", put);
  Ask check = Get(leader_.key());
  release.confined = update.confined = check.confined = confined_;
  updating_ = rng_.Chance(0.4);
  if (updating_) release.kind = "core-releases-beside-updates";
  KeepUpdating(update);
  calls_.After(4 * options_.update_period, [this, release, check] {
    calls_.Insist(release, [this, check](const Reply& /*reply*/) {
      updating_ = false;
      calls_.Insist(check, [this](const Reply& reply) {
        if (Parsed<etcdserverpb::RangeResponse>(reply.message).count() != 0 && acquired_once_) {
          world_.violated("K1", leader_.key() + " is still there after its release");
        }
        Next();
      });
    });
  });
}

void Patient::KeepUpdating(const Ask& update) {
  if (!updating_) return;
  calls_.Try(update, kSecond, [](const Reply& /*reply*/) {});
  calls_.After(options_.update_period, [this, update, lease = lease_] {
    if (lease == lease_) KeepUpdating(update);
  });
}

void Patient::RevokeLate(int paused, Micros time, std::function<void()> pause) {
  stopped_ = true;
  AddCall(Grant());
  AddCall(Put(paused));  // opens the connection
  Add([this, paused, pause = std::move(pause)] {
    pause();
    calls_.Try(Revoke(paused), 200 * kMillisecond, [this](const Reply& /*reply*/) { Next(); });
  });
  AddCall(Revoke(options_.endpoint),
          [this](const Reply& reply) { revoked_once_ = reply.attempts == 1; });
  Add([this] {
    if (!revoked_once_) steps_.clear();
    Next();
  });
  AddCall(Grant());
  Add([this] { Acquire(/*campaigns=*/false); });
  Add([this, time] { calls_.After(time + kSecond, [this] { Next(); }); });
  Add([this, paused] {
    calls_.Insist(Get(leader_.key()), [this, paused](const Reply& reply) {
      world_.coverage.Add("lease-ids-reused-after-a-late-revocation");
      if (Parsed<etcdserverpb::RangeResponse>(reply.message).count() == 0) {
        world_.violated("K1-canceled",
                        fmt::format("a LeaseRevoke that was canceled at {} has deleted {}",
                                    world_.plain.endpoints()[static_cast<std::size_t>(paused)].name,
                                    leader_.key()));
      }
      Next();
    });
  });
  AddCall(Revoke(options_.endpoint));
  Next();
}

Patient::Ask Patient::Put(int endpoint) const {
  etcdserverpb::PutRequest put;
  put.set_key(key_);
  return AskFor(at_slow_node() ? "core-writes-at-a-slow-node" : "core-writes", endpoint,
                "/etcdserverpb.KV/Put", put);
}

Patient::Ask Patient::Get(const std::string& key) const {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  return AskFor("core-linearizable-reads", options_.healthy, "/etcdserverpb.KV/Range", range);
}

Patient::Ask Patient::Grant() const {
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(lease_);
  grant.set_ttl(kPatientLeaseTtl);
  Ask ask = AskFor("core-writes", options_.endpoint, "/etcdserverpb.Lease/LeaseGrant", grant);
  ask.repeated = StatusCode::kFailedPrecondition;
  return ask;
}

Patient::Ask Patient::KeepAlive() const {
  etcdserverpb::LeaseKeepAliveRequest renew;
  renew.set_id(lease_);
  Ask ask = AskFor(at_slow_node() ? "core-keep-alives-at-a-slow-node" : "core-keep-alives",
                   options_.endpoint, "/etcdserverpb.Lease/LeaseKeepAlive", renew);
  ask.completes = [](std::string_view message) {
    return Parsed<etcdserverpb::LeaseKeepAliveResponse>(message).ttl() > 0;
  };
  return ask;
}

Patient::Ask Patient::Revoke(int endpoint) const {
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(lease_);
  Ask ask = AskFor("core-writes", endpoint, "/etcdserverpb.Lease/LeaseRevoke", revoke);
  ask.repeated = StatusCode::kNotFound;
  return ask;
}

Crowd::Crowd(const PatientWorld& world, int endpoint, int size)
    : world_(world), endpoint_(endpoint), calls_(world, endpoint, Rng(0, 0)) {
  for (int client = 0; client < size; ++client) {
    calls_.After(kCrowdPatience * client / size, [this, client] { Try(client); });
  }
}

void Crowd::Try(int client) {
  calls_.Try(LoginAt(endpoint_, fmt::format("outdated-{}", client)), kCrowdPatience,
             [this](const PatientCalls::Reply& reply) {
               if (reply.status.code() != StatusCode::kDeadlineExceeded) return;
               world_.coverage.Add("logins-given-up-by-a-crowd");
             });
  calls_.After(kCrowdPatience, [this, client] { Try(client); });
}

}  // namespace coppice::sim
