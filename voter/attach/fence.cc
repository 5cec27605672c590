#include "voter/attach/fence.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/base/rng.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr std::uint64_t kEarlierAttemptsMax = 1000;  // whose alarms are recognized
constexpr Micros kForeignCutoverMax = 5 * kSecond;

etcdserverpb::AlarmType FenceAlarm() {
  return COPPICE_MUTANT(kNoSpaceFence) ? etcdserverpb::NOSPACE : etcdserverpb::CORRUPT;
}

}  // namespace

std::uint64_t FenceId(std::uint64_t own_cluster, std::uint64_t attempt) {
  return (Mix64(own_cluster) >> 1) + attempt;
}

// The text is "memberID:7 alarm:CORRUPT". Its spacing varies, and an ID of 0 is left out.
std::optional<std::uint64_t> CorruptMemberIn(std::string_view error) {
  if (error.find(etcdserverpb::AlarmType_Name(FenceAlarm())) == error.npos) return std::nullopt;
  error.remove_prefix(std::min(error.find_first_of("0123456789"), error.size()));
  std::uint64_t member = 0;
  std::from_chars(error.data(), error.data() + error.size(), member);
  return member;
}

void Fence::Change(bool activate, std::uint64_t member, std::function<void()> done) {
  etcdserverpb::AlarmRequest request;
  request.set_action(activate ? etcdserverpb::AlarmRequest::ACTIVATE
                              : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_memberid(member);
  request.set_alarm(FenceAlarm());
  ++changing_;
  calls_.Ask<etcdserverpb::AlarmResponse>(api::Method::kAlarm, request,
                                          [this, done = std::move(done)](auto& /*response*/) {
                                            --changing_;
                                            done();
                                          });
}

void Fence::Raise(std::function<void()> done) {
  const std::uint64_t member = FenceId(own_cluster_, context_.replica.state.attempts);
  COPPICE_LOG(
      kInfo,
      "attach: fencing etcd with a CORRUPT alarm for member ID {}; if this cluster loses its "
      "quorum now, restore it, or stop all voters for good before `etcdctl alarm disarm`",
      member);
  found_.corrupt = false;  // the cutover has checked that etcd has no alarm
  Change(/*activate=*/true, member, std::move(done));
}

std::uint64_t Fence::LastAborted() const {
  const mvcc::Attachment& state = context_.replica.state;
  return state.attempts - (state.mode >= mvcc::AttachMode::kFencing && state.attempts > 0 ? 1 : 0);
}

void Fence::Classify(std::uint64_t member, Alarms& alarms) const {
  const std::uint64_t attempt = member - FenceId(own_cluster_, 0);
  if (member == 0 || std::ranges::count(members_, member) > 0) {
    alarms.corrupt = true;
  } else if (attempt == 0 || context_.replica.state.attempts - attempt > kEarlierAttemptsMax) {
    alarms.foreign = member;
  } else if (attempt <= LastAborted()) {
    alarms.aborted = member;
  } else {
    alarms.current = true;
  }
}

void Fence::Check(std::function<void(bool)> done) {
  next_check_at_ = context_.now + kInterval;
  // An alarm that is still on its way may take effect after this check.
  const std::uint64_t settled = changing_ == 0 ? LastAborted() : 0;
  const auto take = [this, settled, began = context_.now,
                     done = std::move(done)](etcdserverpb::StatusResponse& status) {
    Alarms alarms;
    for (const std::string& error : status.errors()) {
      if (const auto member = CorruptMemberIn(error)) Classify(*member, alarms);
    }
    if (began >= found_at_) Take(alarms, began, settled);
    if (done) done(alarms.current && alarms.foreign == 0 && !alarms.corrupt);
  };
  barrier_.Probe(0, /*serializable=*/false, [this, take](Revision /*revision*/) {
    calls_.Ask<etcdserverpb::StatusResponse>(api::Method::kStatus, etcdserverpb::StatusRequest(),
                                             take);
  });
}

void Fence::Take(const Alarms& alarms, Time began, std::uint64_t settled) {
  if (context_.replica.mode() == mvcc::AttachMode::kOwn) return;
  found_at_ = began;
  lifted_ = alarms.aborted == 0 ? settled : 0;
  if (std::exchange(found_, alarms).foreign != alarms.foreign) {
    foreign_since_ = began;
    COPPICE_LOG(kWarn, "attach: {}",
                alarms.foreign == 0 ? "the other cluster's fence is gone; resuming" : Problem());
  }
  if (alarms.foreign == 0) context_.clearance.Extend(began + kClearFor);
  if (alarms.foreign != 0) context_.clearance.alarm_seen_at = context_.now;
  if (alarms.foreign != 0 || alarms.aborted != 0) ClearAborted();
  if (alarms.aborted == 0 || changing_ > 0) return;
  Change(/*activate=*/false, alarms.aborted,
         [] { COPPICE_LOG(kInfo, "attach: cleared the alarm of an aborted cutover in etcd"); });
}

void Fence::ClearAborted() {
  if (scheduled_) return;
  if (context_.now >= next_check_at_) return Check();
  scheduled_ = true;
  calls_.After(next_check_at_ - context_.now, [this] {
    scheduled_ = false;
    Check();
  });
}

// Checks overlap, so that a slow etcd adds its latency only once.
bool Fence::ClearAt(Time time) {
  if (time >= next_check_at_) ClearAborted();
  return context_.clearance.Covers(time);
}

bool Fence::MayBeOurs() const {
  return !found_.corrupt &&
         (found_.foreign == 0 || found_at_ < foreign_since_ + kForeignCutoverMax);
}

std::string Fence::Problem() const {
  if (found_.foreign == 0) return {};
  return fmt::format(
      "another cluster's cutover has fenced etcd (CORRUPT alarm for member ID {}, which is no "
      "member "
      "of etcd); if it has completed, move the clients to that cluster, and do not disarm the "
      "alarm",
      found_.foreign);
}

}  // namespace coppice::attach
