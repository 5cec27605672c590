#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>

#include "common/api/own_revision.h"
#include "common/io/turns.h"
#include "proxy/pool/pool.h"
#include "proxy/requests/member_calls.h"
#include "proxy/requests/waiting_groups.h"

namespace coppice::proxy {

// RevisionGate holds a weak read back until a backend is known to have its connection's own
// revision (ADR 0055). It probes the usual backend with a minimum revision, which every release
// understands. If that backend lags, the read goes to any other that has the revision, and the
// leader is probed too. When the wait is over, the usual backend gets the read, and the proxy
// checks that the answer has the connection's last write.
//
// A revision that the connection has only read does not hold a read back: what is known of a
// backend is a round trip old, so that would favor the one that answered last. The answer is
// checked instead. If it is too old, the read is repeated, with that revision as its own.
//
// It must outlive its probes, whose failure uses none of the other parts. Thread: its loop's.
class RevisionGate {
 public:
  RevisionGate(Pool& pool, Voters& nodes, WaitingGroups& waiting, io::Turns& turns)
      : pool_(pool), nodes_(nodes), waiting_(waiting), turns_(turns) {}

  // For api::Request::own_reached.
  bool Reached(const OwnRevision& own) const {
    return own.revision != 0 && own.revision <= reached_;
  }
  // Returns where the group in `slot` goes now, and restricts `want` for its hedges. Otherwise the
  // group waits.
  std::optional<BackendId> Pass(std::uint32_t slot, OwnRevision own, BackendId usual, Want& want);

  // Notes that `backend` has answered at `revision`, and returns whether that is below `seen`. The
  // backend then counts as behind, until it is known to have that revision.
  bool Missed(BackendId backend, Revision revision, Revision seen);
  // Whether repeating a read could get it the revision.
  bool MayReach(const OwnRevision& seen) const;

 private:
  class ProbeReplier;
  using ProbeKey = std::pair<NodeId, Revision>;

  Time WaitUntil(const OwnRevision& own, Micros without_leader) const;
  Time OldestProbe(NodeId node) const;
  void Probe(NodeId node, Revision revision);

  Pool& pool_;
  Voters& nodes_;
  WaitingGroups& waiting_;
  io::Turns& turns_;
  std::map<ProbeKey, Time> probes_;  // in flight, and since when
  Revision reached_ = 0;             // by the usual backend of the latest read
};

}  // namespace coppice::proxy
