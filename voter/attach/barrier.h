#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <vector>

#include "voter/attach/calls.h"

namespace coppice::attach {

// Mark is how far etcd had come.
struct Mark {
  Revision revision = 0;
  Revision compaction = 0;

  bool ReachedBy(const Replica& replica) const {
    return replica.revision >= revision && replica.compaction >= compaction;
  }
};

// Barrier learns etcd's revision and compaction with one small linearizable read, which all who
// wait for it share. One is in flight at a time, unless etcd is so slow that waiting for it would
// double the latency. Pure.
class Barrier {
 public:
  using Done = std::function<void(const Mark& mark)>;
  static constexpr Micros kInterval = 2 * kMillisecond;
  static constexpr Micros kOverlapAfter = 100 * kMillisecond;

  Barrier(Context& context, Calls& calls);

  // The mark covers all that etcd had acknowledged before this call.
  void Ask(Done done);
  void Step();
  Time NextDeadline() const;
  // Whether any barrier has returned. That may be before the member has passed its check.
  bool has_mark() const { return newest_.revision != 0; }
  const Mark& newest() const { return newest_; }
  // The compaction before the newest one, if this connection has seen it superseded; else 0.
  Revision previous_compaction() const { return previous_compaction_; }

  // Reads one key at `revision`, or at the newest if that is 0. `done` gets etcd's revision, or 0
  // if `revision` is compacted.
  void Probe(Revision revision, bool serializable, std::function<void(Revision)> done);

 private:
  struct Sent {
    Revision floor = 0;  // that etcd had reached before
    std::vector<Done> waiting;
  };

  void Search(Revision low, Revision high, Revision revision);
  void Finish(std::uint64_t number, Revision revision);

  Context& context_;
  Calls& calls_;
  std::vector<Done> waiting_;
  std::map<std::uint64_t, Sent> sent_;  // by number
  Time sent_at_ = -kInterval;
  bool searching_ = false;  // for all that were sent
  Mark newest_;
  Revision previous_compaction_ = 0;
};

}  // namespace coppice::attach
