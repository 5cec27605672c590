#include "common/node/services/top_service.h"

#include <string>

#include "common/api/errors.h"
#include "common/node/services/response.h"
#include "common/ui/gatherer.h"
#include "coppice.pb.h"

namespace coppice::node {
namespace {

constexpr std::size_t kTopCallsMax = 256;

void SetLoad(const load::Cost& cost, coppice::Load& out) {
  out.set_requests(cost[load::kRequests]);
  out.set_bytes(cost[load::kBytes]);
  out.set_seconds(cost[load::kSeconds]);
  out.set_watch_events(cost[load::kEvents]);
  out.set_limited(cost[load::kLimited]);
}

void SetTopList(const load::Ranking& ranking, coppice::TopList& out) {
  SetLoad(ranking.error, *out.mutable_error());
  for (const load::Row& row : ranking.rows) {
    coppice::TopEntry& entry = *out.add_entries();
    entry.set_name(row.name);
    SetLoad(row.cost, *entry.mutable_load());
  }
}

}  // namespace

void TopService::Register(MethodTable& table) {
  table.Add<&TopService::Top>(api::Method::kTop, *this);
}

void TopService::Top(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  if (!poll_) return replier->Fail(api::NotImplemented("/coppice.Admin/Top"));
  if (waiting_.size() == kTopCallsMax) {
    return replier->Fail(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
  }
  const bool root = state_.AccessOf(state_.view(), request).CheckRoot() == mvcc::Error::kNone;
  waiting_.push_back({request.method, root, std::move(replier)});
  if (waiting_.size() == 1) poll_();
}

void TopService::Answer(const ui::Round& round) {
  const ui::ClusterUsage& cluster = round.usage;
  const auto& rankings = cluster.usage.rankings;
  coppice::TopResponse response;
  SetLoad(cluster.usage.total, *response.mutable_total());
  SetTopList(rankings[load::kClients], *response.mutable_clients());
  SetTopList(rankings[load::kConnections], *response.mutable_connections());
  SetTopList(rankings[load::kUsers], *response.mutable_users());
  SetTopList(rankings[load::kPrefixes], *response.mutable_prefixes());
  response.set_nodes(cluster.nodes);
  for (const std::string& name : cluster.missing) response.add_missing_nodes(name);
  coppice::ClusterStatusResponse status;
  const api::Served served = ServedBy(*state_.facts());
  for (const auto& [method, root, replier] : std::exchange(waiting_, {})) {
    if (method != api::Method::kTop) status.set_report(round.Json(root));
    method == api::Method::kTop ? Reply(*replier, response, served)
                                : Reply(*replier, status, served);
  }
}

}  // namespace coppice::node
