#pragma once

#include <functional>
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
// wait for it share. One is in flight at a time. Pure.
class Barrier {
 public:
  using Done = std::function<void(const Mark& mark)>;
  static constexpr Micros kInterval = 2 * kMillisecond;

  Barrier(Context& context, Calls& calls);

  // The mark covers all that etcd had acknowledged before this call.
  void Ask(Done done);
  void Step();
  Time NextDeadline() const { return waiting_.empty() || !sent_.empty() ? kNever : next_at_; }
  const Mark& newest() const { return newest_; }
  // The compaction before the newest one, if this connection has seen it superseded; else 0.
  Revision previous_compaction() const { return previous_compaction_; }

  // Reads one key at `revision`, or at the newest if that is 0. `done` gets etcd's revision, or 0
  // if `revision` is compacted.
  void Probe(Revision revision, bool serializable, std::function<void(Revision)> done);

 private:
  void Search(Revision low, Revision high, Revision revision);
  void Finish(Revision revision);

  Context& context_;
  Calls& calls_;
  std::vector<Done> waiting_;
  std::vector<Done> sent_;
  Time next_at_ = 0;
  Mark newest_;
  Revision previous_compaction_ = 0;
};

}  // namespace coppice::attach
