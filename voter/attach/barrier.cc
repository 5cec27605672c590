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
  if (waiting_.empty() || bisecting_) return kNever;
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
    if (bisecting_ || !sent_.contains(number)) return;
    if (revision != 0) return Finish(number, revision);
    bisecting_ = true;
    Probe(0, /*serializable=*/false,
          [this, known](Revision newest) { Bisect(known + 1, newest, newest); });
  });
}

// Everything below `low` is compacted, and the compaction that failed the barrier is at most
// `high`.
void Barrier::Bisect(Revision low, Revision high, Revision revision) {
  if (low >= high) {
    previous_compaction_ = std::exchange(newest_.compaction, low);
    bisecting_ = false;
    return Finish(sent_.rbegin()->first, revision);
  }
  const Revision middle = low + (high - low) / 2;
  Probe(middle, /*serializable=*/true, [this, low, middle, high, revision](Revision found) {
    found == 0 ? Bisect(middle + 1, high, revision) : Bisect(low, middle, revision);
  });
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
