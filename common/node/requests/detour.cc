#include "common/node/requests/detour.h"

#include <algorithm>
#include <utility>

#include "common/replica/replica_wire.h"

namespace coppice::node {
namespace {

constexpr Micros kResponsiveWithin = kSecond;
// How long a candidate has to become usable, before and after it has answered the dial.
constexpr Micros kDetourDialWait = 2 * kSecond;
constexpr Micros kDetourReadyWait = 500 * kMillisecond;

// Upstreams come first, because a learner may be able to reach nothing else.
std::vector<api::Url> DetourCandidates(const Facts& facts, std::vector<api::Url> candidates) {
  if (facts.members == nullptr) return candidates;
  for (const replica::Registration& member : *facts.members) {
    if (member.role != NodeRole::kVoter) continue;
    for (const std::string& text : member.peer_urls) {
      const auto url = api::ParseUrl("peer", text);
      if (!url.ok()) continue;
      if (member.id == facts.leader || member.id == facts.node) {
        std::erase(candidates, *url);
      } else if (std::find(candidates.begin(), candidates.end(), *url) == candidates.end()) {
        candidates.push_back(*url);
      }
    }
  }
  return candidates;
}

}  // namespace

bool IsResponsive(const links::Backend* backend, Time now) {
  return backend != nullptr && backend->accepting() &&
         now - backend->received_at() <= kResponsiveWithin;
}

std::unique_ptr<links::Backend> Detour::Search(const Facts& facts,
                                               const std::vector<api::Url>& upstreams, Rng& rng) {
  if (backend_ != nullptr) {
    if (backend_->up() || backend_->refused()) {
      give_up_at_ = std::min(give_up_at_, loop_.now() + kDetourReadyWait);
    }
    if (usable() || loop_.now() < give_up_at_) return nullptr;
  }
  const std::vector<api::Url> candidates = DetourCandidates(facts, upstreams);
  if (candidates.empty()) return nullptr;
  std::unique_ptr<links::Backend> old = End();
  const api::Url& url = candidates[next_++ % candidates.size()];
  self_ = facts.node;
  give_up_at_ = loop_.now() + kDetourDialWait;
  // The search is the retry. Each new link would begin its own with the shortest pause.
  const links::Link::Options options{.host = url.host, .port = url.port, .pause_min = kSecond};
  backend_ =
      std::make_unique<links::Backend>(loop_, transport_, options, observer_, Rng(rng.Next()));
  backend_->Start();
  return old;
}

std::unique_ptr<links::Backend> Detour::End() {
  forwards_ = false;
  return std::move(backend_);
}

void Detour::OnFrame(const links::Backend& from, const io::Frame& frame) {
  if (&from != backend_.get() || frame.type != io::FrameType::kNodeState) return;
  replica::NodeState state;
  forwards_ = replica::DecodeNodeState(frame.payload, state) && state.ready && !state.draining &&
              state.id != self_ && state.leader != NodeId() && state.leader != self_;
}

}  // namespace coppice::node
