#include "voter/attach/cutover.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "etcd/rpc.pb.h"
#include "voter/attach/survey.h"

namespace coppice::attach {
namespace {

using mvcc::AttachMode;

constexpr std::size_t kVotersMin = 3;
constexpr double kQuotaShareMax = 0.9;
constexpr int kTtlsInFlight = 64;
constexpr int kLeasesMax = 2'000'000;  // they are logged in one entry
constexpr std::size_t kRegrantedMax = 100'000;
constexpr const char* kUsersChanged = "etcd's users or roles changed meanwhile";

Status CannotCutOver(std::string_view why) {
  return MakeStatus(StatusCode::kFailedPrecondition, fmt::format("coppice: {}", why));
}

// What a worker thread finds in the snapshot.
struct Findings {
  Status Read(const Snapshot& snapshot, const mvcc::Store& store) {
    COPPICE_ASSIGN_OR_RETURN(difference, snapshot.Compare(store));
    COPPICE_ASSIGN_OR_RETURN(rules, snapshot.Rules());
    COPPICE_ASSIGN_OR_RETURN(const std::vector<mvcc::Lease> leases, snapshot.Leases());
    for (const mvcc::Lease& lease : leases) ttls.emplace(lease.id, lease.ttl);
    return OkStatus();
  }

  Status status;
  std::string difference;
  auth::RulesPtr rules;
  std::map<std::int64_t, std::int64_t> ttls;
};

}  // namespace

struct Cutover::Attempt {
  Snapshot::Ptr snapshot;  // that waits for the store to reach it
  auth::RulesPtr rules;    // with the passwords, once the comparison has passed
  bool imported = false;
  Mark mark;  // of the fenced etcd
  std::vector<mvcc::Lease> leases;
  std::vector<std::int64_t> unknown;  // leases whose TTL is to be asked for
  int asking = kTtlsInFlight;
  bool complete = false;
};

Status Cutover::Start(Session* session, bool force) {
  const Replica& replica = context_.replica;
  if (running() || replica.mode() == AttachMode::kOwn) return OkStatus();
  if (replica.mode() == AttachMode::kDiverged) return api::ToStatus(mvcc::Error::kDiverged);
  if (replica.mode() != AttachMode::kFollowing || session == nullptr || !session->usable()) {
    return CannotCutOver("the cluster is not following etcd; see `coppicectl attach status`");
  }
  if (replica.has_alarm) return CannotCutOver("this cluster has an alarm; resolve it first");
  if (replica.voters < kVotersMin && !force) {
    return CannotCutOver(
        "with fewer than three voters, losing one stops the cluster; add voters, "
        "or give --force");
  }
  COPPICE_LOG(kInfo, "attach: preparing the cutover");
  phase_ = Phase::kPreparing;
  error_.clear();
  activity_ = "checking etcd";
  attempt_ = std::make_shared<Attempt>();
  CheckEtcd(*session, attempt_, force);
  return OkStatus();
}

Status Cutover::Abort(Session* session) {
  if (phase_ == Phase::kCommitting || context_.replica.mode() == AttachMode::kOwn) {
    return CannotCutOver("the cutover is complete, and cannot be aborted");
  }
  if (!running()) return CannotCutOver("no cutover is running");
  if (session != nullptr) session->calls.Cancel(download_);
  Fail("it was aborted on request");
  return OkStatus();
}

void Cutover::Regranted(std::int64_t id) {
  if (running() && regranted_.size() < kRegrantedMax) regranted_.insert(id);
}

void Cutover::ConnectionEnded(const std::string& why) {
  attempt_ = nullptr;
  if (phase_ == Phase::kPreparing) Fail("the connection to etcd ended: " + why);
}

void Cutover::Fail(std::string why) {
  if (phase_ == Phase::kAborting) return;
  error_ = Printable(std::move(why));
  COPPICE_LOG(kWarn, "attach: the cutover did not complete: {}", error_);
  attempt_ = nullptr;
  phase_ == Phase::kPreparing ? End() : void(phase_ = Phase::kAborting);
}

void Cutover::End() {
  phase_ = Phase::kIdle;
  attempt_ = nullptr;
  ttls_.clear();
  regranted_.clear();
  activity_.clear();
}

// On etcd 3.5, raising or clearing NOSPACE lifts the fence.
void Cutover::CheckEtcd(Session& session, const AttemptPtr& attempt, bool force) {
  session.calls.Ask<etcdserverpb::StatusResponse>(
      api::Method::kStatus, etcdserverpb::StatusRequest(),
      [this, &session, attempt, force](auto& status) {
        if (attempt != attempt_) return;
        if (status.errors_size() > 0) return Fail("etcd reports " + auth::Quoted(status.errors(0)));
        const auto size = static_cast<double>(status.dbsize());
        const auto quota = static_cast<double>(status.dbsizequota());
        if (quota != 0) return CheckQuota(session, attempt, size, quota, force);
        session.calls.Start({.kind = Call::Kind::kScrape, .endpoint = session.endpoint},
                            Calls::kTimeout, [this, &session, attempt, size, force](Reply& reply) {
                              if (attempt != attempt_) return;
                              const auto found =
                                  SumOfMetric(reply.message, "etcd_server_quota_backend_bytes");
                              CheckQuota(session, attempt, size, found.value_or(0), force);
                            });
      });
}

void Cutover::CheckQuota(Session& session, const AttemptPtr& attempt, double size, double quota,
                         bool force) {
  if (quota == 0 && !force) {
    return Fail("etcd's quota is unknown; make sure that it is under 90% full, and give --force");
  }
  if (quota > 0 && size > kQuotaShareMax * quota) {
    return Fail("etcd is over 90% of its quota; compact and defragment it first");
  }
  download_ = Snapshot::Fetch(session.calls, activity_, [this, attempt](auto fetched) {
    if (attempt != attempt_) return;
    if (!fetched.ok()) return Fail(fmt::format("Snapshot failed: {}", MessageOf(fetched.status())));
    attempt->snapshot = *std::move(fetched);
    activity_ = "comparing all keys with etcd's";
  });
}

void Cutover::Compare(Session& session) {
  const auto found = std::make_shared<Findings>();
  const auto read = [found, snapshot = std::move(attempt_->snapshot), &store = store_] {
    found->status = found->Read(*snapshot, store);
  };
  session.calls.Run(read, [this, &session, attempt = attempt_, found] {
    if (!found->difference.empty()) return session.calls.Diverge(found->difference);
    if (attempt != attempt_) return;
    if (!found->status.ok()) {
      return Fail(fmt::format("the keys could not be compared: {}", MessageOf(found->status)));
    }
    ttls_ = std::move(found->ttls);
    attempt->rules = found->rules;
  });
}

void Cutover::StepPreparing(Session& session, Proposer& log) {
  const Replica& replica = context_.replica;
  if (replica.mode() != AttachMode::kFollowing) {
    session.calls.Cancel(download_);
    return Fail("etcd was too far ahead, or made a very large change");
  }
  if (attempt_->snapshot && replica.revision >= attempt_->snapshot->revision()) Compare(session);
  const auth::RulesPtr& rules = attempt_->rules;
  if (rules == nullptr || !log.idle()) return;
  if (rules->revision != replica.rules->revision || rules->enabled != replica.rules->enabled) {
    return Fail(kUsersChanged);
  }
  if (!rules->users->empty() && !std::exchange(attempt_->imported, true)) {
    return log.Propose(auth::EncodeChange(ImportOf(*rules)));
  }
  mvcc::Attachment state = replica.state;
  state.mode = AttachMode::kFencing;
  ++state.attempts;
  state.auth_revision = rules->revision;
  state.reason.clear();
  log.Propose(std::move(state));
  phase_ = Phase::kEntering;
  attempt_ = nullptr;
  held_at_ = context_.now;
}

void Cutover::RaiseFence(Session& session) {
  attempt_ = std::make_shared<Attempt>();
  session.fence.Raise([this, &session, attempt = attempt_] {
    if (attempt != attempt_) return session.fence.ClearAborted();
    session.barrier.Ask([this, &session, attempt](const Mark& mark) {
      attempt->mark = mark;
      if (attempt == attempt_) ListLeases(session, attempt);
    });
  });
}

// The list is the member's own, which the barrier has brought up to date.
void Cutover::ListLeases(Session& session, const AttemptPtr& attempt) {
  session.calls.Ask<etcdserverpb::LeaseLeasesResponse>(
      api::Method::kLeaseLeases, etcdserverpb::LeaseLeasesRequest(),
      [this, &session, attempt](auto& list) {
        if (attempt != attempt_) return;
        if (list.leases_size() > kLeasesMax) return Fail("etcd has over two million leases");
        if (regranted_.size() >= kRegrantedMax) ttls_.clear();
        for (const etcdserverpb::LeaseStatus& lease : list.leases()) {
          const auto known = ttls_.find(lease.id());
          if (known == ttls_.end() || regranted_.contains(lease.id())) {
            attempt->unknown.push_back(lease.id());
          } else {
            attempt->leases.push_back({.id = lease.id(), .ttl = known->second, .granted = {}});
          }
        }
        for (int i = 0; i < kTtlsInFlight; ++i) AskTtl(session, attempt);
      });
}

void Cutover::AskTtl(Session& session, const AttemptPtr& attempt) {
  if (attempt != attempt_) return;
  if (attempt->unknown.empty()) {
    if (--attempt->asking == 0) session.users.Refresh([attempt] { attempt->complete = true; });
    return;
  }
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(attempt->unknown.back());
  attempt->unknown.pop_back();
  session.calls.Ask<etcdserverpb::LeaseTimeToLiveResponse>(
      api::Method::kLeaseTimeToLive, request,
      [this, &session, attempt, id = request.id()](auto& lease) {
        if (attempt != attempt_) return;
        if (lease.grantedttl() <= 0) return Fail("a lease ended although etcd was fenced");
        attempt->leases.push_back({.id = id, .ttl = lease.grantedttl(), .granted = {}});
        AskTtl(session, attempt);
      });
}

void Cutover::StepFencing(Session& session, Proposer& log) {
  const Replica& replica = context_.replica;
  if (attempt_ == nullptr && session.usable()) RaiseFence(session);
  if (attempt_ == nullptr || !attempt_->complete || !attempt_->mark.ReachedBy(replica) ||
      !log.idle()) {
    return;
  }
  if (replica.rules->revision != replica.state.auth_revision) return Fail(kUsersChanged);
  mvcc::AttachOp op{.state = replica.state, .leases = std::move(attempt_->leases)};
  op.state.mode = AttachMode::kOwn;
  log.Propose(std::move(op));
  phase_ = Phase::kCommitting;
  final_revision_ = replica.revision;
}

void Cutover::Step(Session* session, Proposer& log) {
  const Replica& replica = context_.replica;
  const bool fencing = replica.mode() == AttachMode::kFencing;
  if (phase_ == Phase::kPreparing) StepPreparing(*session, log);
  if (fencing && (phase_ == Phase::kIdle || phase_ == Phase::kEntering)) {
    if (phase_ == Phase::kIdle) held_at_ = context_.now;
    phase_ = Phase::kFencing;
    activity_ = "fencing etcd";
  }
  if (phase_ == Phase::kFencing && !fencing) Fail(replica.state.reason);
  if (context_.now >= NextDeadline()) Fail("fencing etcd and copying the rest took over 5 s");
  if (phase_ == Phase::kFencing && session != nullptr) StepFencing(*session, log);
  if (!log.idle()) return;
  if (phase_ == Phase::kCommitting) {
    pause_ = std::max<Micros>(context_.now - held_at_, 1);
    COPPICE_LOG(kInfo, "attach: the cutover is complete at revision {}, after {} ms; stop etcd now",
                final_revision_, pause_ / kMillisecond);
    End();
  } else if (phase_ == Phase::kAborting && fencing) {
    mvcc::Attachment state = replica.state;
    state.mode = AttachMode::kFollowing;
    state.reason = error_;
    log.Propose(std::move(state));
  } else if (phase_ == Phase::kAborting) {
    if (session != nullptr) session->fence.ClearAborted();
    End();
  }
}

}  // namespace coppice::attach
