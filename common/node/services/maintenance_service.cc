#include "common/node/services/maintenance_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

#include "common/api/errors.h"
#include "common/api/wire/encode.h"
#include "common/base/version.h"
#include "common/mvcc/quota.h"
#include "common/node/condition_views.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

// kube-apiserver turns progress requests off below 3.4.31 and for 3.5.0-3.5.12, so this is what
// clients are told (etcd issue 15220 and Kubernetes' check of it).

// Of moves of the leadership, and of defragmentations: those that wait for one are all answered in
// one turn.
constexpr std::size_t kWaitingMax = 1000;

// Every node stores each alarm and lists it in each Status, so those of non-members are limited.
constexpr std::size_t kAlarmsMax = 256;
constexpr Micros kAlarmWindow = 60 * kSecond;

constexpr std::uint64_t kDefaultQuotaBytes = 2ULL << 30;

const replica::Member* ConfiguredMember(const Facts& facts, NodeId id) {
  return facts.membership == nullptr ? nullptr : facts.membership->Find(id);
}

// A read learner, or a member that was added with --learner and is not promoted yet.
bool IsAnyLearner(const Facts& facts) {
  const replica::Member* const self = ConfiguredMember(facts, facts.node);
  return facts.learner || (self != nullptr && self->learner);
}

Status TooMany() {
  return api::ToStatus(api::EtcdError::kRequestTooManyRequests);
}

void EncodeAlarmResult(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                       std::string& out) {
  api::EncodeAlarm(header, std::get<mvcc::AlarmResult>(result.value), out);
}

}  // namespace

void MaintenanceService::Register(MethodTable& table) {
  table.Add<&MaintenanceService::Alarm>(api::Method::kAlarm, *this);
  table.Add<&MaintenanceService::ReportStatus>(api::Method::kStatus, *this);
  table.Add<&MaintenanceService::Defragment>(api::Method::kDefragment, *this);
  table.Add<&MaintenanceService::MoveLeader>(api::Method::kMoveLeader, *this);
}

void MaintenanceService::ReportStatus(const api::Request& /*request*/,
                                      std::unique_ptr<api::Replier> replier) {
  const Facts& facts = *state_.facts();
  const mvcc::ReadView& view = state_.view();
  etcdserverpb::StatusResponse response;
  FillHeader(facts, view, *response.mutable_header());
  response.set_version(std::string(kEtcdVersion));
  // RocksDB takes its time to say it.
  if (loop_.now() >= measured_at_ + kSecond || defragmentations_ != facts.defragmentations) {
    defragmentations_ = facts.defragmentations;
    measured_at_ = loop_.now();
    disk_bytes_ = static_cast<std::int64_t>(state_.store().DiskBytes());
  }
  response.set_dbsize(static_cast<std::int64_t>(
      mvcc::QuotaUsedBytes(state_.store(), static_cast<std::uint64_t>(disk_bytes_))));
  // Tools read the difference as space that only a defragmentation frees. RocksDB needs none.
  response.set_dbsizeinuse(response.dbsize());
  response.set_leader(facts.leader.value());
  response.set_raftindex(std::max(core_.commit().local, view.applied).value());
  response.set_raftappliedindex(view.applied.value());
  response.set_raftterm(facts.term.value());
  response.set_islearner(IsAnyLearner(facts));
  response.set_dbsizequota(
      static_cast<std::int64_t>(facts.quota_bytes != 0 ? facts.quota_bytes : kDefaultQuotaBytes));
  response.set_storageversion(std::string(kEtcdVersion));
  const MinorVersion target = facts.version->downgrade;
  response.mutable_downgradeinfo()->set_enabled(target != 0);
  if (target != 0) response.mutable_downgradeinfo()->set_targetversion(VersionName(target) + ".0");
  for (std::string& error : StatusErrorsOf(facts)) response.add_errors(std::move(error));
  if (std::string shortage = state_.store().MemoryShortage(); !shortage.empty()) {
    response.add_errors(std::move(shortage));
  }
  Reply(*replier, response, ServedBy(facts));
}

bool MaintenanceService::IsMember(NodeId id) const {
  const Members* const members = state_.facts()->members.get();
  return members != nullptr &&
         std::any_of(members->begin(), members->end(), [id](const replica::Registration& member) {
           return member.id == id && member.role == NodeRole::kVoter;
         });
}

// Recently admitted alarms count too, as they may not be applied yet.
bool MaintenanceService::AdmitAlarm(NodeId id) {
  if (!state_.facts()->is_leader || IsMember(id)) return true;
  if (loop_.now() - alarm_admitted_at_ >= kAlarmWindow) admitted_alarms_.clear();
  if (admitted_alarms_.contains(id)) return true;
  if (std::max(state_.facts()->alarms.size(), admitted_alarms_.size()) >= kAlarmsMax) return false;
  admitted_alarms_.insert(id);
  alarm_admitted_at_ = loop_.now();
  return true;
}

void MaintenanceService::Alarm(const api::Request& request, const pb::AlarmRequest& parsed,
                               std::unique_ptr<api::Replier> replier) {
  // proto3 lets any number through, and an entry that cannot be read would stop every replica.
  const bool known = etcdserverpb::AlarmType_IsValid(parsed.alarm());
  if ((!known && parsed.action() == etcdserverpb::AlarmRequest::ACTIVATE) ||
      !etcdserverpb::AlarmRequest_AlarmAction_IsValid(parsed.action())) {
    return replier->FailNotProposed(MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("etcdserver: there is no alarm {} or no alarm action {}",
                    static_cast<int>(parsed.alarm()), static_cast<int>(parsed.action()))));
  }
  if (parsed.action() != etcdserverpb::AlarmRequest::GET) {
    if (!state_.Permit(api::Clearance::kRoot, request, replier)) return;
    mvcc::AlarmOp op;
    op.activate = parsed.action() == etcdserverpb::AlarmRequest::ACTIVATE;
    op.member = NodeId(parsed.memberid());
    op.type = known ? static_cast<mvcc::AlarmType>(parsed.alarm()) : mvcc::AlarmType::kNone;
    if (!op.activate && op.member == kEtcdAlarmId && state_.facts()->attached) {
      return replier->FailNotProposed(MakeStatus(
          StatusCode::kFailedPrecondition,
          "coppice: this alarm belongs to the attached etcd: check `coppicectl attach status`, and "
          "disarm it at etcd's own endpoints unless it is a cutover's fence"));
    }
    if (op.activate && !AdmitAlarm(op.member)) {
      return replier->FailNotProposed(MakeStatus(
          StatusCode::kResourceExhausted,
          "coppice: too many alarms for IDs that are not members; run `alarm disarm` and retry in "
          "a minute"));
    }
    return state_.Write(request, op, EncodeAlarmResult, std::move(replier));
  }
  // Linearizable, as etcd's: whoever disarmed one does not see it again.
  Question answer = [this, wanted = parsed.alarm()](const mvcc::ReadView& view,
                                                    std::unique_ptr<api::Replier> to,
                                                    const api::Served& served) {
    etcdserverpb::AlarmResponse response;
    FillHeader(*state_.facts(), view, *response.mutable_header());
    // Clients disarm in this order and stop at the first error, which etcd's alarms cause.
    auto alarms = state_.facts()->alarms;
    std::stable_partition(alarms.begin(), alarms.end(),
                          [](const auto& alarm) { return alarm.first != kEtcdAlarmId; });
    for (const auto& [member, type] : alarms) {
      if (wanted != etcdserverpb::NONE && static_cast<int>(type) != wanted) continue;
      etcdserverpb::AlarmMember& alarm = *response.add_alarms();
      alarm.set_memberid(member.value());
      alarm.set_alarm(static_cast<etcdserverpb::AlarmType>(type));
    }
    Reply(*to, response, served);
  };
  state_.AfterRound(request, std::move(answer), std::move(replier));
}

// As etcd: only at the leader, only to a voting member, and answered once that one leads.
void MaintenanceService::MoveLeader(const api::Request& request,
                                    const pb::MoveLeaderRequest& parsed,
                                    std::unique_ptr<api::Replier> replier) {
  const Facts& facts = *state_.facts();
  if (IsAnyLearner(facts))
    return replier->Fail(api::ToStatus(api::EtcdError::kNotSupportedForLearner));
  if (!facts.is_leader) return replier->Fail(api::ToStatus(api::EtcdError::kNotLeader));
  const NodeId to(parsed.targetid());
  const replica::Member* const target = ConfiguredMember(facts, to);
  if (!IsMember(to) || (target != nullptr && (target->learner || target->joining))) {
    return replier->Fail(api::ToStatus(api::EtcdError::kBadLeaderTransferee));
  }
  if (to == facts.node) return replier->Ok({}, ServedBy(facts));  // etcd's has no header
  if (state_.core().waiting<TransferLeadership>() >= kWaitingMax) return replier->Fail(TooMany());
  state_.core().CallUntil(
      TransferLeadership{to}, request, std::move(replier),
      [this, to] { return state_.facts()->leader == to; },
      [this](api::Replier& client) { client.Ok({}, ServedBy(*state_.facts())); });
}

void MaintenanceService::Defragment(const api::Request& /*request*/,
                                    std::unique_ptr<api::Replier> replier) {
  if (state_.core().waiting<DefragmentStore>() >= kWaitingMax) return replier->Fail(TooMany());
  auto ended = [this](const Completion& done, auto&, std::unique_ptr<api::Replier> to) {
    if (!done.status.ok()) return to->Fail(done.status);
    to->Ok({}, ServedBy(*state_.facts()));  // etcd's has no header
  };
  state_.core().Call<Completion>(DefragmentStore{}, /*no deadline*/ {}, std::move(replier), ended);
}

}  // namespace coppice::node
