#include "proxy/requests/wants.h"

#include "common/api/errors.h"
#include "common/api/wire/parse.h"
#include "common/base/crc32c.h"
#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

constexpr Micros kHurriedWait = 3 * kSecond;       // 3 election timeouts without a leader
constexpr Micros kVoterWait = 600 * kMillisecond;  // for one voter: the pool redials within this

}  // namespace

bool IsRead(const api::MethodInfo& info, const api::Request& request) {
  if (info.route == api::Route::kMembers || info.route == api::Route::kBackup) return true;
  if (info.route != api::Route::kReader) return false;
  api::TxnRouting routing;
  return !info.writes || (api::ScanTxnRouting(request.bytes, routing) && routing.read_only);
}

Want WantOf(api::Route route, const api::Request& request, bool read) {
  if (route == api::Route::kHashed) return {.hash = Mix64(Crc32c(0, request.bytes))};
  if (route == api::Route::kAnyNode) return {.mode = ReadMode::kSerializable};
  const Consistency& asked = request.consistency;
  return {
      .leader = !read || (route == api::Route::kMembers && asked.mode == ReadMode::kLinearizable),
      .mode = WithoutLease(asked.mode),  // it may need a ReadIndex round
      .max_staleness = asked.max_staleness.value_or(-1),
      .min_revision = asked.min_revision,
      .backup = route == api::Route::kBackup,
      .require_leader = asked.require_leader};
}

Micros HurriedWait(const Want& want) {
  return want.node == NodeId() ? kHurriedWait : kVoterWait;
}

Status NoBackendFor(const Want& want) {
  if (want.node != NodeId())
    return MakeStatus(StatusCode::kUnavailable, "unreachable from this proxy");
  if (!want.backup) return api::ToStatus(api::EtcdError::kNoLeader);
  // Not Unavailable: etcdctl would retry for minutes.
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      "coppice-proxy: no node with the cluster's data is reachable; start a voter, or "
      "take the backup at a voter's or learner's own client URL");
}

}  // namespace coppice::proxy
