#include "common/node/services/cluster_service.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <functional>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/urls.h"
#include "common/base/coding.h"
#include "common/links/member_urls.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr std::size_t kPendingMax = 100;

// `nodes` know where clients reach a member.
template <typename Response>
void AddMembers(const Members& nodes, const replica::Membership& membership, Response& response) {
  for (const replica::Registration& node : nodes) {
    // Read learners and proxies are none of etcd's members: coppice.Admin shows them.
    if (node.role != NodeRole::kVoter) continue;
    etcdserverpb::Member& member = *response.add_members();
    member.set_id(node.id.value());
    member.set_name(node.name);
    for (const std::string& url : node.peer_urls) member.add_peerurls(url);
    for (const std::string& url : node.client_urls) member.add_clienturls(url);
    const replica::Member* const known = membership.Find(node.id);
    member.set_islearner(known != nullptr && known->learner);
  }
}

// After a change that the facts may not show yet.
Members MembersAfter(const Facts& facts, const replica::Membership& membership) {
  Members after;
  for (const replica::Member& member : membership.members) {
    replica::Registration& node = after.emplace_back();
    for (const replica::Registration& known : *facts.members) {
      if (known.id == member.id) node = known;
    }
    node.id = member.id;
    if (node.name.empty()) node.name = member.name;
    node.role = NodeRole::kVoter;
    node.peer_urls = member.peer_urls;
  }
  return after;
}

bool ReadUrls(const google::protobuf::RepeatedPtrField<std::string>& urls,
              std::vector<std::string>& out) {
  for (std::string url : urls) {
    absl::StripAsciiWhitespace(&url);
    if (url.size() > replica::kRegistrationUrlBytesMax || !api::ParseUrl("peer", url).ok()) {
      return false;
    }
    out.push_back(std::move(url));
  }
  return !out.empty() && out.size() <= replica::kRegistrationUrlsMax;
}

template <typename Response>
void Answer(const Facts& facts, const MemberAnswer& answer, api::Replier& replier) {
  Response response;
  response.mutable_header()->set_cluster_id(facts.cluster_id);
  response.mutable_header()->set_member_id(facts.node.value());
  response.mutable_header()->set_raft_term(facts.term.value());
  AddMembers(MembersAfter(facts, answer.members), answer.members, response);
  if constexpr (std::is_same_v<Response, etcdserverpb::MemberAddResponse>) {
    for (const pb::Member& member : response.members()) {
      if (member.id() == answer.member.value()) *response.mutable_member() = member;
    }
  }
  Reply(replier, response, ServedBy(facts));
}

// What a voter that starts has to know: its cluster and id, and who the members are.
void AnswerStart(const Facts& facts, const MemberAnswer& answer, api::Replier& replier) {
  std::string bytes;
  PutLe(bytes, facts.cluster_id);
  PutLe(bytes, answer.member.value());
  bytes += replica::EncodeMembership(answer.members);
  ReplyBytes(replier, bytes, ServedBy(facts));
}

}  // namespace

void ClusterService::Register(MethodTable& table) {
  table.Add<&ClusterService::MemberList>(api::Method::kMemberList, *this);
  table.Add<&ClusterService::MemberAdd>(api::Method::kMemberAdd, *this, Runs::kAtLeader);
  table.Add<&ClusterService::MemberRemove>(api::Method::kMemberRemove, *this, Runs::kAtLeader);
  table.Add<&ClusterService::MemberUpdate>(api::Method::kMemberUpdate, *this, Runs::kAtLeader);
  table.Add<&ClusterService::MemberPromote>(api::Method::kMemberPromote, *this, Runs::kAtLeader);
  table.Add<&ClusterService::MemberStart>(api::Method::kMemberStart, *this, Runs::kAtLeader);
  table.Add<&ClusterService::MemberReplace>(api::Method::kMemberReplace, *this, Runs::kAtLeader);
}

void ClusterService::MemberList(const api::Request& request,
                                std::unique_ptr<api::Replier> replier) {
  Question answer = [this, wanted = request.listener_default](const mvcc::ReadView& view,
                                                              std::unique_ptr<api::Replier> to,
                                                              const api::Served& served) {
    const Facts& facts = *state_.facts();
    etcdserverpb::MemberListResponse response;
    FillHeader(facts, view, *response.mutable_header());
    response.mutable_header()->clear_revision();  // as etcd: membership has no revision
    if (facts.members != nullptr) AddMembers(*facts.members, *facts.membership, response);
    // A proxy chooses the URLs for its own clients.
    if (facts.members != nullptr && wanted != nullptr) {
      std::vector<const replica::Registration*> nodes;
      for (const replica::Registration& node : *facts.members) nodes.push_back(&node);
      links::ChooseClientUrls(nodes, facts.learner ? NodeRole::kLearner : NodeRole::kVoter, *wanted,
                              response);
    }
    Reply(*to, response, served);
  };
  state_.Read(request, std::move(answer), std::move(replier));
}

void ClusterService::MemberAdd(const api::Request& request, const pb::MemberAddRequest& parsed,
                               std::unique_ptr<api::Replier> replier) {
  replica::MemberAdd add;
  add.member.id = NodeId(rng_.Next() | 1);
  add.member.learner = parsed.islearner();
  if (!ReadUrls(parsed.peerurls(), add.member.peer_urls)) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kMemberBadUrls));
  }
  Change(request, std::move(add), std::move(replier));
}

void ClusterService::MemberRemove(const api::Request& request,
                                  const pb::MemberRemoveRequest& parsed,
                                  std::unique_ptr<api::Replier> replier) {
  Change(request, replica::MemberRemove{NodeId(parsed.id())}, std::move(replier));
}

void ClusterService::MemberUpdate(const api::Request& request,
                                  const pb::MemberUpdateRequest& parsed,
                                  std::unique_ptr<api::Replier> replier) {
  replica::MemberUpdate update{NodeId(parsed.id()), {}};
  // The rules refuse an update without URLs, but report an unknown member first, as etcd does.
  if (!ReadUrls(parsed.peerurls(), update.peer_urls)) update.peer_urls.clear();
  Change(request, std::move(update), std::move(replier));
}

void ClusterService::MemberPromote(const api::Request& request,
                                   const pb::MemberPromoteRequest& parsed,
                                   std::unique_ptr<api::Replier> replier) {
  Change(request, replica::MemberPromote{NodeId(parsed.id())}, std::move(replier));
}

void ClusterService::MemberStart(const api::Request& request,
                                 std::unique_ptr<api::Replier> replier) {
  replica::MemberStart start;
  if (!replica::DecodeMemberStart(request.bytes, start)) {
    return replier->FailNotProposed(
        MakeStatus(StatusCode::kInvalidArgument, "a voter's start that does not read as one"));
  }
  Change(request, std::move(start), std::move(replier));
}

// Every node on the way checks its own peers, so the leader can trust a forwarded request.
StatusOr<replica::MemberStart> ClusterService::Parse(const api::Request& request) const {
  if (!authenticates_peers_) {
    return MakeStatus(
        StatusCode::kFailedPrecondition,
        fmt::format("node {:x} accepts unauthenticated peers: start it with --peer-secret-file or "
                    "--peer-trusted-ca-file, and without --peer-secret-optional and "
                    "--peer-tls-optional",
                    state_.facts()->node.value()));
  }
  replica::MemberStart start;
  if (replica::DecodeMemberStart(request.bytes, start)) return start;
  return MakeStatus(StatusCode::kInvalidArgument, "malformed request to replace a member");
}

void ClusterService::MemberReplace(const api::Request& request, const replica::MemberStart& start,
                                   std::unique_ptr<api::Replier> replier) {
  Change(request, replica::MemberReplace{start, NodeId(rng_.Next() | 1)}, std::move(replier));
}

void ClusterService::Change(const api::Request& request, replica::MemberChange change,
                            std::unique_ptr<api::Replier> replier) {
  if (state_.core().waiting<MemberQuestion>() >= kPendingMax) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kRequestTooManyRequests));
  }
  state_.core().Call<MemberAnswer>(MemberQuestion{.change = std::move(change)}, request,
                                   std::move(replier),
                                   std::bind_front(&ClusterService::Changed, this));
}

void ClusterService::Changed(const MemberAnswer& answer, const api::Request& request,
                             std::unique_ptr<api::Replier> replier) {
  if (answer.not_leader) return state_.Forward(request, std::move(replier));
  if (!answer.status.ok()) return replier->Fail(answer.status);
  const Facts& facts = *state_.facts();
  switch (request.method) {
    case api::Method::kMemberAdd:
      return Answer<etcdserverpb::MemberAddResponse>(facts, answer, *replier);
    case api::Method::kMemberRemove:
      return Answer<etcdserverpb::MemberRemoveResponse>(facts, answer, *replier);
    case api::Method::kMemberUpdate:
      return Answer<etcdserverpb::MemberUpdateResponse>(facts, answer, *replier);
    case api::Method::kMemberPromote:
      return Answer<etcdserverpb::MemberPromoteResponse>(facts, answer, *replier);
    default:
      return AnswerStart(facts, answer, *replier);
  }
}

}  // namespace coppice::node
