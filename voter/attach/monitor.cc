#include "voter/attach/monitor.h"

#include <algorithm>
#include <string>
#include <utility>

#include "etcd/rpc.pb.h"
#include "voter/attach/survey.h"

namespace coppice::attach {

void Monitor::Poll() {
  if (context_.replica.mode() >= mvcc::AttachMode::kOwn) return;
  const auto later = [this](const Status& /*status*/) {
    calls_.After(kInterval, [this] { Poll(); });
    return true;
  };
  const auto take = [this, later](etcdserverpb::StatusResponse& status) {
    alarms_before_ = alarms_.value_or(0);
    alarms_ = 0;
    for (const std::string& error : status.errors()) {
      if (error.find("NOSPACE") != error.npos) *alarms_ |= AlarmBit(mvcc::AlarmType::kNoSpace);
      if (error.find("CORRUPT") != error.npos) *alarms_ |= AlarmBit(mvcc::AlarmType::kCorrupt);
    }
    context_.etcd.bytes = status.dbsize();
    context_.etcd_leader = status.leader();
    if (status.dbsizequota() != 0) {
      context_.etcd.quota_bytes = std::max<std::int64_t>(status.dbsizequota(), 0);
    } else if (context_.now >= scrape_at_) {
      ScrapeQuota();
    }
    later(OkStatus());
  };
  calls_.Ask<etcdserverpb::StatusResponse>(api::Method::kStatus, etcdserverpb::StatusRequest(),
                                           take, later);
}

// etcd 3.5 has its quota only among its metrics.
void Monitor::ScrapeQuota() {
  constexpr Micros kScrapeInterval = 600 * kSecond;
  scrape_at_ = context_.now + kScrapeInterval;
  calls_.Start({.kind = Call::Kind::kScrape, .endpoint = endpoint_}, Calls::kTimeout,
               [this](const Reply& reply) {
                 const auto quota = SumOfMetric(reply.message, "etcd_server_quota_backend_bytes");
                 if (quota) context_.etcd.quota_bytes = static_cast<std::int64_t>(*quota);
               });
}

// The cluster's own fence is no alarm, and is cleared soon after an abort, so an alarm counts once
// two statuses have it. None may outlast a cutover, after which it would refuse writes.
void Monitor::Step(Proposer& log) {
  if (!std::exchange(started_, true)) Poll();
  const Replica& replica = context_.replica;
  if (replica.mode() >= mvcc::AttachMode::kFencing) alarms_ = 0;
  if (!alarms_ || !log.idle()) return;
  for (const mvcc::AlarmType type : {mvcc::AlarmType::kNoSpace, mvcc::AlarmType::kCorrupt}) {
    const bool raised = (replica.etcd_alarms & AlarmBit(type)) != 0;
    const bool wanted = (*alarms_ & (replica.etcd_alarms | alarms_before_) & AlarmBit(type)) != 0;
    if (raised != wanted) return log.Propose(mvcc::AlarmOp{wanted, kEtcdAlarmId, type});
  }
}

}  // namespace coppice::attach
