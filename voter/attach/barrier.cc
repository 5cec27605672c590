#include "voter/attach/barrier.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/mutant.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {

Barrier::Barrier(Context& context, Calls& calls) : context_(context), calls_(calls) {
  const Replica& replica = context.replica;
  newest_.compaction = std::max(replica.compaction, replica.state.staged_compaction);
}

void Barrier::Ask(Done done) {
  const bool joins = COPPICE_MUTANT(kEarlyBarrier) && !sent_.empty();
  (joins ? sent_ : waiting_).push_back(std::move(done));
}

void Barrier::Probe(Revision revision, bool serializable, std::function<void(Revision)> done) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_count_only(true);
  request.set_revision(revision);
  request.set_serializable(serializable);
  calls_.Ask<etcdserverpb::RangeResponse>(
      api::Method::kRange, request, [done](auto& response) { done(response.header().revision()); },
      [done](const Status& status) {
        const bool compacted = IsError(status, api::EtcdError::kCompacted);
        if (compacted) done(0);
        return compacted;
      });
}

// The read names the known compaction, so that a newer one makes it fail.
void Barrier::Step() {
  if (context_.now < NextDeadline()) return;
  sent_.swap(waiting_);
  next_at_ = context_.now + kInterval;
  ++context_.barriers;
  const Revision known = std::max<Revision>(newest_.compaction, 1);
  Probe(known, /*serializable=*/false, [this, known](Revision revision) {
    if (revision != 0) return Finish(revision);
    Probe(0, /*serializable=*/false,
          [this, known](Revision newest) { Bisect(known + 1, newest, newest); });
  });
}

// Everything below `low` is compacted, and the compaction that failed the barrier is at most
// `high`.
void Barrier::Bisect(Revision low, Revision high, Revision revision) {
  if (low >= high) {
    previous_compaction_ = std::exchange(newest_.compaction, low);
    return Finish(revision);
  }
  const Revision middle = low + (high - low) / 2;
  Probe(middle, /*serializable=*/true, [this, low, middle, high, revision](Revision found) {
    found == 0 ? Bisect(middle + 1, high, revision) : Bisect(low, middle, revision);
  });
}

void Barrier::Finish(Revision revision) {
  if (revision < std::max(newest_.revision, newest_.compaction)) {
    return calls_.Fail("its revision went back");
  }
  newest_.revision = revision;
  for (const Done& done : std::exchange(sent_, {})) done(newest_);
}

}  // namespace coppice::attach
