#include "voter/attach/barrier.h"

#include <algorithm>
#include <memory>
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
          [this, known](Revision newest) { Search(known + 1, newest, newest); });
  });
}

// Everything below `low` is compacted, and the compaction that failed the barrier is at most
// `high`. All reads wait meanwhile, so it takes few round trips: three for 32,000 revisions.
void Barrier::Search(Revision low, Revision high, Revision revision) {
  if (low >= high) {
    previous_compaction_ = std::exchange(newest_.compaction, low);
    return Finish(revision);
  }
  constexpr Revision kWays = 32;
  struct Bounds {
    Revision low = 0;
    Revision high = 0;
    int probes = 0;  // in flight
  };
  const auto bounds = std::make_shared<Bounds>(Bounds{low, high});
  const Revision stride = (high - low) / kWays + 1;
  for (Revision at = high - stride; at >= low; at -= stride) {
    ++bounds->probes;
    Probe(at, /*serializable=*/true, [this, bounds, at, revision](Revision found) {
      if (found == 0) bounds->low = std::max(bounds->low, at + 1);
      if (found != 0) bounds->high = std::min(bounds->high, at);
      if (--bounds->probes == 0) Search(bounds->low, bounds->high, revision);
    });
  }
}

void Barrier::Finish(Revision revision) {
  if (revision < std::max(newest_.revision, newest_.compaction)) {
    return calls_.Fail("its revision went back");
  }
  newest_.revision = revision;
  for (const Done& done : std::exchange(sent_, {})) done(newest_);
}

}  // namespace coppice::attach
