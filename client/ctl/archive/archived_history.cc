#include "client/ctl/archive/archived_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <utility>
#include <vector>

#include "common/api/stamp_author.h"
#include "common/archive/restore.h"
#include "common/mvcc/stamps/stamp_reader.h"

namespace coppice::ctl {
namespace {

// ArchiveLister turns the batches of replays into revisions, each once.
class ArchiveLister {
 public:
  ArchiveLister(OpenArchive& archive, const ArchivedRange& range, const SummaryFilter& filter,
                const TakeSummary& take)
      : archive_(archive),
        keys_(mvcc::KeyRange::FromWire(range.span.key, range.span.end)),
        since_(range.since),
        done_(std::max<Revision>(range.first - 1, 1)),
        take_([this, &take](const RevisionSummary& found) {
          archive_.ClearProgress();
          return more_ = take(found);
        }),
        summarizer_(std::bind_front(&ArchiveLister::ReadStamps, this), filter, take_) {}

  Status List(const archive::History& history) {
    COPPICE_ASSIGN_OR_RETURN(const archive::Workspace* const workspace, archive_.MakeWorkspace());
    std::vector<Start> starts;
    for (const archive::Chain& chain : history.chains) {
      for (const archive::Name& base : chain.bases) starts.push_back({base, chain.end.revision});
    }
    Status damage;  // or another error, that has stopped the list at `done_`
    if (since_ != 0) {
      COPPICE_ASSIGN_OR_RETURN(const auto replay, SkipToTime(*workspace, history));
      if (replay != nullptr) damage = Continue(*workspace, *replay);
    }
    while (more_) {
      std::erase_if(starts, [this](const Start& start) { return start.chain_end <= done_; });
      // The last base that leaves nothing out, or else the one that leaves out least.
      const auto best = std::ranges::min_element(starts, {}, [this](const Start& start) {
        return std::pair(start.base.revision > done_, std::abs(start.base.revision - done_));
      });
      if (best == starts.end() || (best->base.revision > done_ && !damage.ok())) return damage;
      const archive::Name base = best->base;
      starts.erase(best);
      const Revision before = done_;
      const Status listed = ListFrom(*workspace, base);
      if (absl::IsUnavailable(listed) || absl::IsResourceExhausted(listed)) {
        std::erase_if(starts, [&base](const Start& each) { return each.base.chain == base.chain; });
      }
      if (done_ > before || !listed.ok()) damage = listed;
    }
    return OkStatus();
  }

  // Whether more revisions were wanted.
  bool more() const { return more_; }

 private:
  struct Start {
    archive::Name base;
    Revision chain_end = 0;
  };

  // Sets `done_` to a revision that all changes after `since_` follow. Returns the replay that has
  // found it, if that can go on from there.
  StatusOr<std::unique_ptr<archive::Replay>> SkipToTime(const archive::Workspace& workspace,
                                                        const archive::History& history) {
    archive::Goal goal{.time = since_, .inexact = true};
    COPPICE_ASSIGN_OR_RETURN(auto restored, archive::Restore(workspace, history, goal));
    if (restored.replay == nullptr && restored.furthest) {
      goal.time = std::min(since_, archive::StampedTimeOf(*restored.furthest));
      if (goal.time == 0) return nullptr;
      COPPICE_ASSIGN_OR_RETURN(restored, archive::Restore(workspace, history, goal));
    }
    done_ = std::max(done_, restored.revision_min);
    if (restored.replay == nullptr || restored.replay->mark().revision > done_) return nullptr;
    return std::move(restored.replay);
  }

  Status Continue(const archive::Workspace& workspace, archive::Replay& replay) {
    COPPICE_ASSIGN_OR_RETURN(auto route,
                             archive::FindRoute(workspace.target, replay.base().name, {}));
    const Index applied = replay.mark().applied;
    std::erase_if(route.segments, [applied](const auto& name) { return name.last <= applied; });
    return Run(replay, route);
  }

  Status Run(archive::Replay& replay, const archive::Route& route) {
    const auto observe = [&](const mvcc::ApplyOutput& batch) { return Add(replay.store(), batch); };
    COPPICE_RETURN_IF_ERROR(replay.Run(route.segments, {}, observe));
    return route.hole;
  }

  Status ListFrom(const archive::Workspace& workspace, const archive::Name& base) {
    if (base.revision > done_) {
      archive_.ClearProgress();
      std::fflush(stdout);
      fmt::print(stderr, "Revisions {} to {} are not in the archive.\n", done_ + 1, base.revision);
      done_ = base.revision;
    }
    COPPICE_ASSIGN_OR_RETURN(const auto route, archive::FindRoute(workspace.target, base, {}));
    if (route.end().revision <= done_) return route.hole;
    COPPICE_ASSIGN_OR_RETURN(const auto replay, archive::Replay::Open(workspace, base));
    return Run(*replay, route);
  }

  StatusOr<bool> Add(mvcc::Store& store, const mvcc::ApplyOutput& batch) {
    COPPICE_ASSIGN_OR_RETURN(auto stamps, mvcc::StampReader::Open(*store.engine()));
    stamps_ = &stamps;
    mvccpb::Event message;
    for (const mvcc::EventBatchPtr& events : batch.events) {
      if (events->revision <= done_) continue;
      done_ = events->revision;
      for (const mvcc::Event& event : events->events) {
        if (!keys_.Contains(event.record->key())) continue;
        const std::string_view pair = event.record->encoded();
        message.mutable_kv()->ParseFromArray(pair.data(), static_cast<int>(pair.size()));
        message.set_type(event.record->tombstone() ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
        summarizer_.Add(message);
      }
    }
    if (const Outcome failed = summarizer_.Flush()) {
      return MakeStatus(StatusCode::kInternal, failed->message);
    }
    return more_;
  }

  Outcome ReadStamps(const StampsRequest& request, StampsResponse& reply) {
    for (const StampsRequest::Change& change : request.changes()) {
      const StatusOr<mvcc::Stamp> stamp = stamps_->From(change.revision());
      if (!stamp.ok()) return ErrorOf(stamp.status());
      Stamp& out = *reply.add_stamps();
      if (stamp->revision != change.revision()) continue;
      out.set_time_us(stamp->time);
      out.set_clamped(stamp->clamped);
      api::SetAuthor(stamp->source, stamp->user, out);
    }
    return {};
  }

  OpenArchive& archive_;
  const mvcc::KeyRange keys_;
  const Micros since_;  // 0: none
  Revision done_;       // no revision up to it is still wanted
  bool more_ = true;
  const TakeSummary take_;
  Summarizer summarizer_;
  mvcc::StampReader* stamps_ = nullptr;  // within Add
};

// If no history reaches the range's time, the one that ends last fits. If none has its first
// revision, those with later ones do.
bool FitsRange(const std::vector<archive::History>& all, const ArchivedRange& range,
               const archive::History& history) {
  const auto end_time = [](const archive::History& each) {
    return archive::EndTimeOf(EndOf(each));
  };
  if (range.since != 0) {
    return end_time(history) >=
           std::min(range.since, end_time(*std::ranges::max_element(all, {}, end_time)));
  }
  const auto has_first = [&range](const archive::History& each) {
    return archive::Spans(each, {.revision = range.first});
  };
  return std::ranges::any_of(all, has_first) ? has_first(history)
                                             : EndOf(history).revision >= range.first;
}

}  // namespace

Outcome ListArchived(const ArchiveFlags& flags, const ArchivedRange& range,
                     const SummaryFilter& filter, const TakeSummary& take) {
  OpenArchive archive;
  if (Outcome failed = archive.Open(flags)) return failed;
  const auto fits = std::bind_front(FitsRange, std::cref(archive.histories()), std::cref(range));
  const archive::History* history = nullptr;
  if (Outcome failed = archive.Choose(fits, history)) return failed;
  ArchiveLister lister(archive, range, filter, take);
  const Status listed = lister.List(*history);
  archive.ClearProgress();
  if (!listed.ok()) return ErrorOf(listed);
  std::fflush(stdout);
  if (lister.more()) fmt::print(stderr, "The archive ends at {}.\n", EndText(EndOf(*history)));
  return {};
}

}  // namespace coppice::ctl
