#pragma once

#include <string>
#include <vector>

#include "common/base/backoff.h"
#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::replica {

// UpstreamList holds the nodes that a TailSink may follow, and what it has learned about each.
// Replace and LearnVoters invalidate pointers to them. Pure.
class UpstreamList {
 public:
  struct Candidate {
    std::string address;
    NodeId id;                // 0 = not known yet
    bool voter = false;       // as far as known
    bool configured = false;  // by --upstream
  };
  struct Peer {
    Candidate candidate;
    bool leader = false;
    bool unrooted = false;   // it had no voter above it when last asked
    bool learned = false;    // from an upstream that sent us away
    bool sent_away = false;  // by this leader: the next time we insist
    bool asked = false;      // in the current search for missing entries
    Backoff backoff{50 * kMillisecond, 5 * kSecond};
    Time not_before = 0;
    Index first_index;  // said Behind: useless until we have what is before this

    // It counts as one until it has said that it is a voter.
    bool IsConfiguredRelay() const { return candidate.configured && !candidate.voter; }
  };

  // Leaves out `self`. Learned voters and the address `in_use` stay even if they are not listed.
  void Replace(const std::vector<Candidate>& candidates, NodeId self, const std::string& in_use);
  void LearnVoters(const std::vector<std::string>& addresses);
  Peer* Find(const std::string& address);
  // Returns the configured relay, other than `in_use`, whose back-off ends first, or null.
  Peer* PickRelay(const std::string& in_use);

  auto begin() { return peers_.begin(); }
  auto end() { return peers_.end(); }
  auto begin() const { return peers_.begin(); }
  auto end() const { return peers_.end(); }

 private:
  std::vector<Peer> peers_;
};

}  // namespace coppice::replica
