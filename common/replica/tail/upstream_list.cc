#include "common/replica/tail/upstream_list.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {

void UpstreamList::Replace(const std::vector<Candidate>& candidates, NodeId self,
                           const std::string& in_use) {
  std::vector<Peer> peers;
  for (const Candidate& candidate : candidates) {
    if (candidate.address.empty() || candidate.id == self) continue;
    Peer peer;
    if (const Peer* known = Find(candidate.address)) peer = *known;
    peer.learned = false;
    const bool voter = peer.candidate.voter || candidate.voter;
    peer.candidate = candidate;
    peer.candidate.voter = voter;
    peers.push_back(std::move(peer));
  }
  for (const Peer& peer : peers_) {
    const auto same = [&](const Peer& p) { return p.candidate.address == peer.candidate.address; };
    const bool used = peer.candidate.address == in_use;
    if ((peer.learned || used) && std::none_of(peers.begin(), peers.end(), same)) {
      peers.push_back(peer);
    }
  }
  peers_ = std::move(peers);
}

void UpstreamList::LearnVoters(const std::vector<std::string>& addresses) {
  for (const std::string& address : addresses) {
    if (Find(address) != nullptr) continue;
    Peer voter;
    voter.candidate = {address, NodeId(0), true, false};
    voter.learned = true;
    peers_.push_back(std::move(voter));
  }
}

UpstreamList::Peer* UpstreamList::Find(const std::string& address) {
  for (Peer& peer : peers_) {
    if (peer.candidate.address == address) return &peer;
  }
  return nullptr;
}

UpstreamList::Peer* UpstreamList::PickRelay(const std::string& in_use) {
  Peer* best = nullptr;
  for (Peer& peer : peers_) {
    if (!peer.IsConfiguredRelay() || peer.candidate.address == in_use) continue;
    if (best == nullptr || peer.not_before < best->not_before) best = &peer;
  }
  return best;
}

}  // namespace coppice::replica
