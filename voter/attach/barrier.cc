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
  (joins ? sent_.begin()->second.waiting : waiting_).push_back(std::move(done));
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

Time Barrier::NextDeadline() const {
  if (waiting_.empty() || searching_) return kNever;
  return sent_at_ + (sent_.empty() ? kInterval : kOverlapAfter);
}

// The read names the known compaction, so that a newer one makes it fail.
void Barrier::Step() {
  if (context_.now < NextDeadline()) return;
  const std::uint64_t number = ++context_.barriers;
  sent_[number] = {newest_.revision, std::exchange(waiting_, {})};
  sent_at_ = context_.now;
  const Revision known = std::max<Revision>(newest_.compaction, 1);
  Probe(known, /*serializable=*/false, [this, known, number](Revision revision) {
    if (searching_ || !sent_.contains(number)) return;
    if (revision != 0) return Finish(number, revision);
    searching_ = true;
    Probe(0, /*serializable=*/false,
          [this, known](Revision newest) { Search(known + 1, newest, newest); });
  });
}

// Everything below `low` is compacted, and the compaction that failed the barrier is at most
// `high`. All reads wait meanwhile, so it takes few round trips: three for 32,000 revisions.
void Barrier::Search(Revision low, Revision high, Revision revision) {
  if (low >= high) {
    previous_compaction_ = std::exchange(newest_.compaction, low);
    searching_ = false;
    return Finish(sent_.rbegin()->first, revision);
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

// A barrier also serves those that were sent before it.
void Barrier::Finish(std::uint64_t number, Revision revision) {
  if (revision < std::max(sent_.at(number).floor, newest_.compaction)) {
    return calls_.Fail("its revision went back");
  }
  newest_.revision = std::max(newest_.revision, revision);
  while (!sent_.empty() && sent_.begin()->first <= number) {
    const auto sent = sent_.extract(sent_.begin());
    for (const Done& done : sent.mapped().waiting) done(newest_);
  }
}

}  // namespace coppice::attach
