#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/ids.h"
#include "common/replica/registry/registry.h"
#include "common/replica/replica_wire.h"

namespace coppice::node {

// SnapshotSources orders the peer URLs from which a node may fetch a snapshot (ADR 0024): its own
// zone before the others, learners before followers, and then the leader. Equal sources are in
// random order, so that joiners spread over them. Nodes that are known to be unready or unreachable
// follow the leader, because their data may be too old to continue from. Pure.
//
// A voter gets no learner as a source. After the voters were rolled back, a learner may hold the
// lost history, and a voter that lags cannot tell that from its leader's (ADR 0052).
class SnapshotSources {
 public:
  // What the joiner knows by itself. Any of it may be empty or outdated.
  struct Known {
    replica::Registration self;
    NodeId leader;
    std::vector<api::Url> neighbors;
  };
  // Where to put the nodes whose status is unknown.
  enum class Unknown : std::uint8_t { kAsReady, kAfterReady };

  SnapshotSources(Known known, replica::Registry::Nodes nodes, std::uint64_t seed)
      : known_(std::move(known)), nodes_(std::move(nodes)), seed_(seed) {}

  void SetNodes(replica::Registry::Nodes nodes) { nodes_ = std::move(nodes); }
  void SetStatus(const api::Url& url, const replica::NodeState& status);
  void SetUnreachable(const api::Url& url) { SetStatus(url, {}); }

  bool IsReady(const api::Url& url) const;
  std::vector<api::Url> Ordered(Unknown unknown) const;

 private:
  using Address = std::pair<std::string, std::uint16_t>;
  struct Source {
    api::Url url;
    NodeId id;  // 0: unknown
  };

  std::vector<Source> All() const;

  Known known_;
  replica::Registry::Nodes nodes_;
  const std::uint64_t seed_;
  Term leader_term_;
  std::map<Address, replica::NodeState> statuses_;
};

}  // namespace coppice::node
