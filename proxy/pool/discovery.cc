#include "proxy/pool/discovery.h"

#include <algorithm>
#include <string>

#include "common/api/urls.h"

namespace coppice::proxy {
namespace {

// The first source is the node that answers first, which is the same for all proxies of a site.
// By this time the others have answered, and another draw spreads the proxies over them.
constexpr Micros kRedrawSourceAfter = kSecond;

}  // namespace

void Discovery::Heard(Time now, std::uint64_t connection, const replica::NodeState& state) {
  follower_.Heard(now, connection, state);
  if (informed() || !state.ready) return;
  awaited_version_ = std::min(awaited_version_, state.registry_version);
  if (follower_.source_version() < awaited_version_) follower_.Redraw();
  CheckInformed(now);
}

void Discovery::CheckInformed(Time now) {
  if (!informed() && follower_.version() >= awaited_version_) informed_at_ = now;
}

bool Discovery::OnFrame(Time now, std::uint64_t connection, const io::Frame& frame) {
  const bool more = (frame.flags & io::kFlagMore) != 0;
  if (!follower_.OnFrame(now, connection, frame.payload, more)) return false;
  CheckInformed(now);
  voters_.clear();
  for (const auto& [id, node] : registry().nodes()) {
    if (node.registration.role == NodeRole::kVoter) AddAddresses(id, voters_);
  }
  return true;
}

void Discovery::Poll(Time now, const Dialer& dialer) {
  if (!redrawn_ && informed() && now - informed_at_ >= kRedrawSourceAfter) {
    redrawn_ = true;
    follower_.Redraw();
  }
  std::vector<replica::RegistryFollower::Ask> asks;
  follower_.Poll(now, asks);
  for (const auto& ask : asks) {
    const auto backend = dialer.FindConnection(ask.connection);
    io::Connection* const connection = backend ? dialer.ConnectionOf(*backend) : nullptr;
    if (connection == nullptr) continue;
    const std::string payload = replica::EncodeRegistryFollow(ask.follow);
    io::Frame frame;
    frame.type = io::FrameType::kRegistryFollow;
    frame.payload = payload;
    connection->Send(frame);
  }
}

bool Discovery::NeedAllProxies(Time now, const Dialer& dialer) {
  follower_.NeedComplete(now);
  Poll(now, dialer);
  return !registry().partial();
}

std::vector<NodeId> Discovery::Learners() const {
  std::vector<NodeId> learners;
  for (const auto& [id, node] : registry().nodes()) {
    if (node.registration.role == NodeRole::kLearner) learners.push_back(id);
  }
  return learners;
}

std::vector<NodeId> Discovery::LearnersOfOwnZone() const {
  std::vector<NodeId> learners = Learners();
  std::erase_if(learners, [this](NodeId id) { return !InOwnZone(id); });
  return learners;
}

bool Discovery::InOwnZone(NodeId node) const {
  const replica::Registry::Node* const found = zone_.empty() ? nullptr : registry().Find(node);
  return found != nullptr && found->registration.zone == zone_;
}

void Discovery::AddAddresses(NodeId node, Addresses& out) const {
  const replica::Registry::Node* const found = registry().Find(node);
  if (found == nullptr) return;
  for (const std::string& text : found->registration.peer_urls) {
    const auto url = api::ParseUrl("registry", text);
    if (url.ok()) out[{url->host, url->port}] = node;
  }
}

}  // namespace coppice::proxy
