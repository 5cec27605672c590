#include "common/node/services/admin_service.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/base/coding.h"
#include "common/links/member_urls.h"
#include "common/node/services/response.h"
#include "coppice.pb.h"

namespace coppice::node {

void AdminService::Register(MethodTable& table) {
  table.Add<&AdminService::ClusterStatus>(api::Method::kClusterStatus, *this);
}

void AdminService::ClusterStatus(const api::Request& request,
                                 std::unique_ptr<api::Replier> replier) {
  if (VarintFieldOf(request.bytes, coppice::ClusterStatusRequest::kReportOnlyFieldNumber) != 0) {
    return top_.Top(request, std::move(replier));
  }
  const Facts& facts = *state_.facts();
  const Index commit = core_.commit().leader;  // before the view, which then is no older
  const mvcc::ReadView& view = state_.view();
  coppice::ClusterStatusResponse response;
  response.set_cluster_id(facts.cluster_id);
  response.set_member_id(facts.node.value());
  response.set_cluster_version(VersionName(facts.version->Current()));
  response.set_storage_version(VersionName(facts.version->storage));
  if (facts.members != nullptr) {
    for (const replica::Registration& member : *facts.members) {
      coppice::Node& node = *response.add_nodes();
      node.set_name(member.name);
      node.set_id(member.id.value());
      node.set_role(static_cast<coppice::Node::Role>(member.role));
      node.set_is_leader(member.id == facts.leader);
      for (const std::string& url : member.client_urls) node.add_client_urls(url);
      node.set_parent(member.parent.value());
      node.set_zone(member.zone);
      node.set_version(
          VersionName(member.id == facts.node ? kOwnVersion : facts.version->Of(member.id)));
      node.set_staleness_us(-1);
      if (member.id != facts.node) continue;
      node.set_term(facts.term.value());
      node.set_revision(view.revision);
      node.set_applied_index(view.applied.value());
      node.set_lag_entries(commit - std::min(commit, view.applied));
      node.set_staleness_us(view.fresh_as_of == 0 ? -1 : loop_.now() - view.fresh_as_of);
      if (requests_per_second_) node.set_requests_per_second(requests_per_second_());
      node.set_healthy(facts.condition.ready());
      if (facts.parent != NodeId()) node.set_parent(facts.parent.value());
    }
  }
  // A proxy chooses the URLs for its own clients.
  if (facts.members != nullptr && request.listener_default != nullptr) {
    std::vector<const replica::Registration*> nodes;
    for (const replica::Registration& node : *facts.members) nodes.push_back(&node);
    links::ChooseClientUrls(nodes, *request.listener_default, response);
  }
  Reply(*replier, response, ServedBy(facts));
}

}  // namespace coppice::node
