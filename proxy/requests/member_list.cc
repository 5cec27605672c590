#include "proxy/requests/member_list.h"

#include <deque>
#include <vector>

#include "common/links/member_urls.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"

namespace coppice::proxy {

bool ShowProxies(const api::Request& request, std::span<const std::string_view> response,
                 const replica::Registry& registry, std::string& out) {
  std::string bytes;
  for (const std::string_view piece : response) bytes += piece;
  std::vector<const replica::Registration*> nodes;
  for (const auto& [id, node] : registry.nodes()) nodes.push_back(&node.registration);
  if (request.method == api::Method::kClusterStatus) {
    ClusterStatusResponse status;
    if (!status.ParseFromString(bytes) || status.nodes().empty()) return false;
    links::ChooseClientUrls(nodes, *request.listener_default, status);
    return status.SerializeToString(&out);
  }
  etcdserverpb::MemberListResponse list;
  if (!list.ParseFromString(bytes)) return false;
  // The proxy's copy of the registry may lag behind the response.
  std::deque<replica::Registration> unregistered;
  for (const etcdserverpb::Member& member : list.members()) {
    if (registry.Find(NodeId(member.id())) != nullptr) continue;
    replica::Registration& node = unregistered.emplace_back();
    node.id = NodeId(member.id());
    node.role = NodeRole::kVoter;
    node.client_urls.assign(member.clienturls().begin(), member.clienturls().end());
    nodes.push_back(&node);
  }
  links::ChooseClientUrls(nodes, NodeRole::kProxy, *request.listener_default, list);
  return list.SerializeToString(&out);
}

}  // namespace coppice::proxy
