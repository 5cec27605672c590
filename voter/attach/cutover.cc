#include "voter/attach/cutover.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "etcd/rpc.pb.h"
#include "voter/attach/survey.h"

namespace coppice::attach {
namespace {

constexpr double kQuotaShareMax = 0.9;
constexpr int kTtlsInFlight = 64;
constexpr int kLeasesMax = 2'000'000;  // they are logged in one entry
constexpr std::size_t kRegrantedMax = 100'000;

// On etcd 3.5, raising or clearing NOSPACE lifts the fence.
const char* WhyTooFull(double size, double quota, bool force) {
  if (quota == 0 && !force) {
    return "etcd's quota is unknown; make sure that it is under 90% full, and give --force";
  }
  const bool full = quota > 0 && size > kQuotaShareMax * quota;
  return full ? "etcd is over 90% of its quota; compact and defragment it first" : "";
}

}  // namespace

// A worker thread fills in `rules` and `ttls`, which nothing reads until the comparison has ended.
struct Cutover::Work : CutoverMachine::Work {
  void EndPart(std::string_view failure = {}) {
    --pending;
    if (error.empty()) error = failure;
  }

  Ttls ttls;
  std::vector<std::int64_t> listed;  // leases whose TTL is still to be found
};

Status Cutover::Start(Session* session, bool force) {
  if (!running()) force_ = force;
  return machine_.Start(context_.replica, session != nullptr && session->usable(), force);
}

void Cutover::Regranted(std::int64_t id) {
  if (running() && regranted_.size() < kRegrantedMax) regranted_.insert(id);
}

void Cutover::ConnectionEnded(const std::string& why) {
  tried_ = true;
  machine_.ConnectionEnded(why);
}

void Cutover::Step(Session* session, Proposer& log) {
  if (session != nullptr && session->check.passed()) {
    lifted_ = session->fence.lifted().value_or(lifted_);
    if (FenceMayRemain()) session->fence.ClearAborted();
    if (machine_.working()) ContinueWork(*session);
  }
  const CutoverMachine::Effects effects =
      machine_.Step(context_.now, context_.replica,
                    {.usable = session != nullptr && session->usable(),
                     .log_idle = log.idle(),
                     .lifted = !FenceMayRemain(),
                     .work = work_.get()});
  if (comparison_ && machine_.phase() != Phase::kComparing) {
    if (session != nullptr) session->calls.Cancel(comparison_->download());
    comparison_.reset();
  }
  if (effects.proposal) log.Propose(*effects.proposal);
  if (effects.begin_work && session != nullptr) BeginWork(*session);
  tried_ = tried_ || running();
  if (running()) return;
  work_ = nullptr;
  ttls_.clear();
  regranted_.clear();
  const bool warns = tried_ && FenceMayRemain();
  if (warns && !warned_) COPPICE_LOG(kError, "attach: {}", Warning());
  warned_ = warns;
}

void Cutover::BeginWork(Session& session) {
  work_ = std::make_shared<Work>();
  work_->pending = 1;
  const Phase phase = machine_.phase();
  if (phase == Phase::kChecking) CheckEtcd(session);
  if (phase == Phase::kComparing) Compare(session);
  if (phase == Phase::kRaising) session.fence.Raise([work = work_] { work->EndPart(); });
  if (phase == Phase::kCollecting) Collect(session);
}

void Cutover::CheckEtcd(Session& session) {
  const auto take = [&session, work = work_, force = force_](etcdserverpb::StatusResponse& status) {
    if (status.errors_size() > 0) {
      return work->EndPart("etcd reports " + auth::Quoted(status.errors(0)));
    }
    const auto size = static_cast<double>(status.dbsize());
    const auto quota = static_cast<double>(status.dbsizequota());
    if (quota != 0) return work->EndPart(WhyTooFull(size, quota, force));
    const auto take_metrics = [work, size, force](Reply& reply) {
      const auto found = SumOfMetric(reply.message, "etcd_server_quota_backend_bytes");
      work->EndPart(WhyTooFull(size, found.value_or(0), force));
    };
    session.calls.Start({.kind = Call::Kind::kScrape, .endpoint = session.endpoint},
                        Calls::kTimeout, take_metrics);
  };
  session.calls.Ask<etcdserverpb::StatusResponse>(api::Method::kStatus,
                                                  etcdserverpb::StatusRequest(), take);
}

void Cutover::Compare(Session& session) {
  comparison_.emplace(session.calls, store_, [work = work_](const Snapshot& snapshot) -> Status {
    COPPICE_ASSIGN_OR_RETURN(work->rules, snapshot.Rules());
    COPPICE_ASSIGN_OR_RETURN(const std::vector<mvcc::Lease> leases, snapshot.Leases());
    for (const mvcc::Lease& lease : leases) work->ttls.emplace(lease.id, lease.ttl);
    return OkStatus();
  });
}

// Of two clusters that fence etcd at once, at least the later one sees the other's alarm. The list
// of leases is the member's own, which the barrier has brought up to date.
void Cutover::Collect(Session& session) {
  work_->pending = 3;
  session.fence.Check([work = work_](bool exclusive) {
    work->EndPart(exclusive ? ""
                            : "etcd has another CORRUPT alarm, or this cutover's was disarmed");
  });
  session.users.Refresh([work = work_] { work->EndPart(); });
  session.barrier.Ask([&session, work = work_](const Mark& mark) {
    work->mark = mark;
    session.calls.Ask<etcdserverpb::LeaseLeasesResponse>(
        api::Method::kLeaseLeases, etcdserverpb::LeaseLeasesRequest(), [work](auto& list) {
          if (list.leases_size() > kLeasesMax)
            return work->EndPart("etcd has over two million leases");
          for (const auto& lease : list.leases()) work->listed.push_back(lease.id());
          work->EndPart();
        });
  });
}

// Afterwards, a part is pending if any lease is left.
void Cutover::ContinueWork(Session& session) {
  if (const auto ended = comparison_ ? comparison_->Step(context_.replica) : std::nullopt) {
    ttls_ = std::move(work_->ttls);
    work_->EndPart(*ended);
  }
  if (regranted_.size() >= kRegrantedMax) ttls_.clear();
  for (; !work_->listed.empty() && work_->pending < kTtlsInFlight; work_->listed.pop_back()) {
    const std::int64_t lease = work_->listed.back();
    const auto known = ttls_.find(lease);
    if (known == ttls_.end() || regranted_.contains(lease)) {
      AskTtl(session, lease);
    } else {
      work_->leases.push_back({.id = lease, .ttl = known->second, .granted = {}});
    }
  }
}

void Cutover::AskTtl(Session& session, std::int64_t lease) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  ++work_->pending;
  session.calls.Ask<etcdserverpb::LeaseTimeToLiveResponse>(
      api::Method::kLeaseTimeToLive, request, [work = work_, lease](auto& found) {
        work->leases.push_back({.id = lease, .ttl = found.grantedttl(), .granted = {}});
        work->EndPart(found.grantedttl() > 0 ? "" : "a lease ended although etcd was fenced");
      });
}

bool Cutover::FenceMayRemain() const {
  const mvcc::Attachment& state = context_.replica.state;
  return lifted_ < state.attempts && state.mode != mvcc::AttachMode::kFencing &&
         state.mode != mvcc::AttachMode::kOwn;
}

std::string Cutover::Warning() const {
  if (!FenceMayRemain()) return {};
  const mvcc::Attachment& state = context_.replica.state;
  return fmt::format(
      "etcd may still be fenced by an aborted cutover, and refuse all writes{}: if `etcdctl alarm "
      "list` at etcd shows only member ID {}, run `etcdctl alarm disarm` there",
      state.mode == mvcc::AttachMode::kDiverged ? "" : " until a voter reaches it",
      FenceId(own_cluster_, state.attempts));
}

std::string Cutover::activity() const {
  if (!running()) return {};
  if (comparison_) return comparison_->activity();
  if (machine_.phase() < Phase::kEntering) return "checking etcd";
  return machine_.phase() < Phase::kAborting ? "fencing etcd" : "lifting the fence";
}

}  // namespace coppice::attach
