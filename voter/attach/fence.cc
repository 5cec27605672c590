#include "voter/attach/fence.h"

#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/base/rng.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

// A deposed leader may meet the alarms of attempts that its log lacks.
constexpr std::uint64_t kUnseenAttemptsMax = 1000;

etcdserverpb::AlarmType FenceAlarm() {
  return COPPICE_MUTANT(kNoSpaceFence) ? etcdserverpb::NOSPACE : etcdserverpb::CORRUPT;
}

}  // namespace

Fence::Fence(Context& context, Calls& calls, std::uint64_t own_cluster)
    : context_(context), calls_(calls), base_(Mix64(own_cluster) >> 1) {}

void Fence::Change(bool activate, std::uint64_t attempt, std::function<void()> done) {
  etcdserverpb::AlarmRequest request;
  request.set_action(activate ? etcdserverpb::AlarmRequest::ACTIVATE
                              : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_memberid(base_ + attempt);
  request.set_alarm(FenceAlarm());
  calls_.Ask<etcdserverpb::AlarmResponse>(api::Method::kAlarm, request,
                                          [done = std::move(done)](auto& /*response*/) { done(); });
}

void Fence::Raise(std::function<void()> done) {
  const std::uint64_t attempt = context_.replica.state.attempts;
  COPPICE_LOG(kInfo, "attach: fencing etcd with a CORRUPT alarm for member ID {}", base_ + attempt);
  foreign_alarm_ = false;  // the cutover has checked that etcd has none
  Change(/*activate=*/true, attempt, std::move(done));
}

void Fence::ClearAborted() {
  list_again_ = listing_;
  if (std::exchange(listing_, true)) return;
  calls_.Ask<etcdserverpb::AlarmResponse>(
      api::Method::kAlarm, etcdserverpb::AlarmRequest(), [this](auto& list) {
        const mvcc::Attachment& state = context_.replica.state;
        const bool last_holds = state.mode >= mvcc::AttachMode::kFencing;
        listing_ = foreign_alarm_ = false;
        for (const etcdserverpb::AlarmMember& alarm : list.alarms()) {
          const std::uint64_t attempt = alarm.memberid() - base_;
          if (alarm.alarm() != FenceAlarm()) continue;
          if (attempt == 0 || attempt > state.attempts + kUnseenAttemptsMax) {
            foreign_alarm_ = true;
          } else if (attempt < state.attempts || (attempt == state.attempts && !last_holds)) {
            Change(/*activate=*/false, attempt, [] {
              COPPICE_LOG(kInfo, "attach: cleared the alarm of an aborted cutover in etcd");
            });
          }
        }
        if (list_again_) ClearAborted();
      });
}

}  // namespace coppice::attach
