#include "common/replica/tail/zone_plan.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <span>
#include <tuple>
#include <utility>

#include "common/base/rng.h"

namespace coppice::replica {
namespace {

constexpr int kVoterFirstTier = 0;
constexpr int kFirstRelayTier = 1;
constexpr int kVoterLastTier = kFirstRelayTier + static_cast<int>(kZoneRelays);
constexpr int kLeaderTier = kVoterLastTier + 1;
static_assert(kLeaderTier < ZonePreference::kNone);
constexpr int kDepthUnknown = ZonePreference::kNone - 1;

constexpr Micros kNotReadySuspension = 1 * kSecond;
constexpr Micros kAttemptMax = 2 * kSecond;      // to connect to an upstream and hear from it
constexpr Micros kSteadyService = 60 * kSecond;  // after which earlier failures are forgotten
// Between two learners that may move up: long enough for the registry to show the first one's move.
constexpr Micros kTurn = 1 * kSecond;
constexpr std::size_t kFirstTurn = 5;  // a learner that restarts finds its place still free

// RelayTree is the tree that the learners without a zone have registered. Their records can be out
// of date, so it may have cycles.
class RelayTree {
 public:
  using Node = Registry::Node;
  using Level = std::vector<const Node*>;

  RelayTree(const Registry::Nodes& nodes, std::size_t fan_out) : nodes_(nodes), fan_out_(fan_out) {
    for (const auto& [id, node] : nodes) {
      const Registration& r = node.registration;
      if (r.role == NodeRole::kVoter) voters_.push_back(&node);
      if (r.role == NodeRole::kLearner && r.zone.empty()) children_[r.parent].push_back(&node);
    }
    // A record's version is the index at which the learner registered its upstream.
    const auto order = [this](const Node* node) {
      const NodeId id = node->registration.id;
      return std::tuple(!children_.contains(id), node->version, id);
    };
    for (auto& [parent, children] : children_) {
      std::sort(children.begin(), children.end(),
                [&](const Node* a, const Node* b) { return order(a) < order(b); });
    }
  }

  const Level& voters() const { return voters_; }
  // The learners that stay with `parent`.
  std::span<const Node* const> Kept(NodeId parent) const {
    const auto all = Children(parent);
    return all.first(std::min(all.size(), fan_out_));
  }
  bool HasCapacity(NodeId id) const { return Children(id).size() < fan_out_; }
  // The number of levels below `id`, but at most `limit`.
  std::size_t Height(NodeId id, std::size_t limit) const {
    std::size_t height = 0;
    for (const Node* child : Children(id)) {
      if (height < limit) height = std::max(height, 1 + Height(child->registration.id, limit - 1));
    }
    return height;
  }
  bool IsKept(const Node& node) const {
    return std::ranges::count(Kept(node.registration.parent), &node) != 0;
  }
  // The hops from `id` to a voter. kDepthUnknown if there are more, or if one of them is not kept:
  // a learner that has too many levels below it can only leave after they have.
  int Depth(NodeId id) const {
    int depth = 0;
    for (auto at = nodes_.find(id); at != nodes_.end() && depth < kDepthUnknown; ++depth) {
      if (at->second.registration.role == NodeRole::kVoter) return depth;
      if (!IsKept(at->second)) break;
      at = nodes_.find(at->second.registration.parent);
    }
    return kDepthUnknown;
  }
  // How many learners may take a spare place before `self`, which is kept: those that are not, and
  // then the deepest. Leaves go before relays, whose moves disturb the learners below.
  std::size_t Ahead(const Registration& self) const {
    const auto order = [this](NodeId id, int depth) {
      return std::tuple(-depth, children_.contains(id), id);
    };
    const auto own = order(self.id, Depth(self.parent));
    std::size_t ahead = 0;
    for (const auto& [parent, children] : children_) {
      const int depth = Depth(parent);
      for (std::size_t i = 0; i < children.size(); ++i) {
        if (i >= fan_out_ || order(children[i]->registration.id, depth) < own) ++ahead;
      }
    }
    return ahead;
  }

 private:
  std::span<const Node* const> Children(NodeId id) const {
    const auto found = children_.find(id);
    if (found == children_.end()) return {};
    return found->second;
  }

  const Registry::Nodes& nodes_;
  std::size_t fan_out_;
  Level voters_;
  std::map<NodeId, Level> children_;
};

// A learner with the default peer URL listens on loopback. That is reachable only in a cluster on
// one host, where its upstream does so too.
bool MayRelay(const Registration& learner, const Registration& upstream) {
  return !learner.peer_urls.empty() && (!HasOnlyLocalUrls(learner) || HasOnlyLocalUrls(upstream));
}

// Each learner picks other relays, and keeps its pick when unrelated nodes come and go.
void PickRelays(std::vector<NodeId>& relays, NodeId self) {
  const auto hash = [self](NodeId id) { return Mix64(self.value() ^ Mix64(id.value())); };
  std::sort(relays.begin(), relays.end(), [&](NodeId a, NodeId b) { return hash(a) < hash(b); });
  relays.resize(std::min(relays.size(), kZoneRelays));
}

// The tier of each upstream is its distance from the voters.
std::vector<ZonePlan::Upstream> UpstreamsWithCapacity(const RelayTree& tree, NodeId self) {
  std::vector<ZonePlan::Upstream> upstreams;
  RelayTree::Level level = tree.voters();
  for (const Registry::Node* voter : level) {
    const NodeId id = voter->registration.id;
    if (tree.HasCapacity(id)) upstreams.push_back({id, kVoterFirstTier});
  }
  const std::size_t height = tree.Height(self, kOverflowDepthMax);
  for (std::size_t depth = 1; depth + height < kOverflowDepthMax; ++depth) {
    std::vector<NodeId> relays;
    for (const Registry::Node* parent : std::exchange(level, {})) {
      for (const Registry::Node* node : tree.Kept(parent->registration.id)) {
        level.push_back(node);
        const Registration& r = node->registration;
        if (tree.HasCapacity(r.id) && MayRelay(r, parent->registration)) relays.push_back(r.id);
      }
    }
    PickRelays(relays, self);
    for (const NodeId id : relays) upstreams.push_back({id, static_cast<int>(depth)});
  }
  return upstreams;
}

// Moves a learner from `parent` to a follower, unless that is one already.
void PreferFollowers(const Registry::Nodes& nodes, NodeId parent, ZonePlan& plan) {
  if (parent == NodeId()) return;
  plan.overflow = true;
  plan.parent = parent;
  for (const auto& [id, node] : nodes) {
    const Registration& r = node.registration;
    if (r.role == NodeRole::kVoter) plan.upstreams.push_back({id, kVoterFirstTier, r.boot});
  }
}

}  // namespace

ZonePlan PlanZone(const Registry::Nodes& nodes, const Registration& self) {
  ZonePlan plan;
  if (self.zone.empty()) return plan;
  std::vector<NodeId> voters;
  std::vector<std::pair<std::int64_t, NodeId>> older;
  for (const auto& [id, node] : nodes) {
    const Registration& other = node.registration;
    if (id == self.id || other.zone != self.zone || other.peer_urls.empty()) continue;
    if (other.role == NodeRole::kVoter) voters.push_back(id);
    if (other.role != NodeRole::kLearner) continue;
    if (std::pair(other.boot, id) < std::pair(self.boot, self.id)) {
      older.emplace_back(other.boot, id);
    } else {
      plan.younger.push_back(id);
    }
  }
  const int voter_tier = older.size() < kZoneFanOut ? kVoterFirstTier : kVoterLastTier;
  for (const NodeId id : voters) plan.upstreams.push_back({id, voter_tier});
  plan.oldest = older.empty();
  if (const auto own = nodes.find(self.id); plan.oldest && voters.empty() && own != nodes.end()) {
    PreferFollowers(nodes, own->second.registration.parent, plan);
  }
  if (plan.oldest) return plan;
  std::sort(older.begin(), older.end());
  const std::size_t parent = (older.size() - 1) / kZoneFanOut;
  for (std::size_t i = 0; i < kZoneRelays && parent + i < older.size(); ++i) {
    plan.upstreams.push_back({older[parent + i].second, kFirstRelayTier + static_cast<int>(i)});
  }
  return plan;
}

ZonePlan PlanOverflow(const Registry::Nodes& nodes, const Registration& self, std::size_t fan_out) {
  ZonePlan plan{.overflow = true};
  const auto own = nodes.find(self.id);
  if (fan_out == 0 || own == nodes.end() || own->second.registration.boot != self.boot) return plan;
  const auto parent = nodes.find(own->second.registration.parent);
  if (parent == nodes.end()) return plan;
  const RelayTree tree(nodes, fan_out);
  plan.parent = parent->first;
  plan.sole_voter = tree.voters().size() == 1;
  const int depth = tree.Depth(plan.parent);
  if (!tree.IsKept(own->second)) {
    plan.upstreams = UpstreamsWithCapacity(tree, self.id);
  } else if (depth == 0) {
    PreferFollowers(nodes, plan.parent, plan);
  } else {
    plan.upstreams = UpstreamsWithCapacity(tree, self.id);
    std::erase_if(plan.upstreams, [depth](const auto& each) { return each.tier >= depth; });
    plan.upstreams.push_back({plan.parent, depth});
    plan.delay = kTurn * static_cast<Micros>(kFirstTurn + tree.Ahead(own->second.registration));
  }
  for (auto& upstream : plan.upstreams) upstream.boot = nodes.at(upstream.id).registration.boot;
  return plan;
}

void ZonePreference::SetPlan(Time now, const ZonePlan& plan) {
  plan_ = plan;
  std::vector<Preferred> next;
  for (const ZonePlan::Upstream& upstream : plan.upstreams) {
    Preferred& p = next.emplace_back();
    const auto known = std::find_if(preferred_.begin(), preferred_.end(), [&](const auto& each) {
      return each.upstream.id == upstream.id;
    });
    if (known != preferred_.end()) {
      p = *known;
      preferred_.erase(known);
    }
    const bool restarted = p.upstream.boot != upstream.boot;
    if (restarted) p.suspended_until = 0;
    if (restarted || p.upstream.tier == kNone) p.listed_at = now;
    p.upstream = upstream;
  }
  for (Preferred& p : preferred_) {
    p.upstream.tier = kNone;
    const bool recent = p.suspended_until != 0 && now < p.suspended_until + kSteadyService;
    if (plan.overflow && recent) next.push_back(p);
  }
  preferred_ = std::move(next);
}

// The leader's work must not grow with the number of learners, so it feeds one of them at most.
int ZonePreference::TierOf(const Preferred& preferred, NodeId leader) const {
  if (preferred.upstream.id != leader || plan_.sole_voter) return preferred.upstream.tier;
  return plan_.oldest && !plan_.overflow ? kLeaderTier : kNone;
}

Time ZonePreference::DueAt(const Preferred& preferred) const {
  return std::max(preferred.suspended_until, preferred.listed_at + plan_.delay);
}

int ZonePreference::Tier(NodeId id, NodeId leader) const {
  return TierAt(kNever, id, leader);
}

int ZonePreference::TierAt(Time now, NodeId id, NodeId leader) const {
  for (const Preferred& p : preferred_) {
    if (p.upstream.id == id && DueAt(p) <= now) return TierOf(p, leader);
  }
  return kNone;
}

Time ZonePreference::BetterAt(NodeId current, NodeId leader) const {
  if (plan_.overflow && current != plan_.parent) return kNever;
  const int tier = Tier(current, leader);
  Time at = kNever;
  for (const Preferred& p : preferred_) {
    if (TierOf(p, leader) < tier) at = std::min(at, DueAt(p));
  }
  return at;
}

bool ZonePreference::IsYounger(NodeId id) const {
  return std::binary_search(plan_.younger.begin(), plan_.younger.end(), id);
}

void ZonePreference::Rejected(Time now, NodeId id, bool unreachable) {
  // Long enough to time out on all planned upstreams, or they would be tried in turn for ever.
  const Micros try_all = kAttemptMax * static_cast<Micros>(plan_.upstreams.size());
  const Micros wait = unreachable ? std::max(kSuspensionMin, try_all) : kNotReadySuspension;
  for (Preferred& p : preferred_) {
    if (p.upstream.id != id || p.suspended_until > now + wait) continue;
    p.suspended_until = now + std::max(wait, plan_.overflow ? p.suspension.Next() : 0);
  }
}

void ZonePreference::Failed(Time now, NodeId id, Micros served) {
  for (Preferred& p : preferred_) {
    if (p.upstream.id != id) continue;
    if (served >= kSteadyService) p.suspension.Reset();
    p.suspended_until = now + p.suspension.Next();
  }
}

}  // namespace coppice::replica
