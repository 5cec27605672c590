#include "voter/attach/inspector.h"

#include <algorithm>
#include <memory>

#include "common/auth/change.h"
#include "common/base/log.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr Micros kStatusInterval = 5 * kSecond;
constexpr Micros kLogLeadInterval = 60 * kSecond;
constexpr Micros kComparisonInterval = 24 * (3600 * kSecond);

}  // namespace

// An index that is read before a revision gives a lower bound of the lead.
void Inspector::Start() {
  const auto index = static_cast<std::int64_t>(member_.applied_index());
  barrier_.Ask([this, index](const Mark& mark) {
    index_lead_ = index - mark.revision;
    has_mark_ = true;
    MeasureLead();
  });
}

void Inspector::MeasureLead() {
  if (context_.replica.mode() == mvcc::AttachMode::kOwn) return;
  calls_.Ask<etcdserverpb::StatusResponse>(
      api::Method::kStatus, etcdserverpb::StatusRequest(), [this](auto& status) {
        alarm_hint_ = status.errors_size() > 0;
        error_ = alarm_hint_ ? auth::Quoted(status.errors(0)) : "";
        const auto index = static_cast<std::int64_t>(status.raftappliedindex());
        barrier_.Ask([this, index](const Mark& mark) {
          index_lead_ = std::max(index_lead_, index - mark.revision);
          calls_.After(kStatusInterval, [this] { MeasureLead(); });
        });
      });
}

// etcd remembers the hash of a superseded compaction, or refuses it. For any other revision it
// would scan all keys, and block its writes meanwhile.
void Inspector::CompareHash(Revision compaction) {
  compared_ = compaction;
  etcdserverpb::HashKVRequest request;
  request.set_revision(compaction);
  const auto compare = [this, compaction](etcdserverpb::HashKVResponse& theirs) {
    const auto ours = std::make_shared<std::optional<mvcc::HistoryHash>>();
    const auto hash = [ours, compaction, &store = store_] {
      mvcc::HistoryHash found;
      const mvcc::HashOp op{.revision = compaction, .remembered = true, .as_etcd = true};
      if (store.HashKv(op, nullptr, found) == mvcc::Error::kNone) *ours = found;
    };
    calls_.Run(hash, [this, ours, theirs] {
      if (!*ours || (*ours)->compact_revision != std::max<Revision>(theirs.compact_revision(), 0)) {
        return;  // hashes are comparable only after the same compaction
      }
      mismatch_ = (*ours)->hash != theirs.hash();
      if (!mismatch_) verified_ = *ours;
    });
  };
  calls_.Ask<etcdserverpb::HashKVResponse>(api::Method::kHashKv, request, compare,
                                           [](const Status& /*status*/) { return true; });
}

// A restore with --bump-revision leaves a row without a key, which is in all of etcd's later
// hashes. A snapshot after each compaction would burden etcd, and a restore ends the connection
// anyway.
void Inspector::ConfirmMismatch() {
  if (mismatch_ && !comparison_ && !resting_) {
    COPPICE_LOG(kInfo, "attach: etcd's hash differs from this cluster's; comparing all keys");
    comparison_.emplace(calls_, store_);
  }
  const auto failure = comparison_ ? comparison_->Step(context_.replica) : std::nullopt;
  if (!failure) return;
  comparison_.reset();
  mismatch_ = !failure->empty();
  resting_ = true;
  calls_.After(mismatch_ ? rest_ : kComparisonInterval, [this] { resting_ = false; });
  if (mismatch_) {
    COPPICE_LOG(kWarn, "attach: the hash mismatch is unexplained; comparing again in {} s: {}",
                rest_ / kSecond, Printable(*failure));
    rest_ = std::min(4 * rest_, kComparisonInterval);
  } else {
    COPPICE_LOG(kInfo,
                "attach: all keys equal etcd's; its hashes differ if it was ever restored with "
                "--bump-revision");
  }
}

void Inspector::Step(Proposer& log) {
  if (!std::exchange(started_, true)) Start();
  if (!has_mark_) return;
  const Replica& replica = context_.replica;
  const Revision previous = barrier_.previous_compaction();
  if (previous > compared_ && replica.compaction > previous) CompareHash(previous);
  ConfirmMismatch();
  const bool first = replica.mode() == mvcc::AttachMode::kNone;
  const bool lead_due = context_.now >= log_lead_at_ && index_lead_ > replica.state.index_lead;
  if (!log.idle() || !(first || lead_due || verified_)) return;
  mvcc::Attachment state = replica.state;
  state.index_lead = first ? index_lead_ : std::max(state.index_lead, index_lead_);
  log_lead_at_ = context_.now + kLogLeadInterval;
  if (first) {
    state.mode = mvcc::AttachMode::kLoading;
    state.etcd_cluster = member_.cluster();
  }
  if (const auto verified = std::exchange(verified_, std::nullopt)) {
    state.verified_revision = verified->revision;
    state.verified_hash = verified->hash;
  }
  log.Propose(std::move(state));
}

}  // namespace coppice::attach
