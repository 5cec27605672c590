#include "common/node/snapshot/catch_up.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/log.h"

namespace coppice::node {
namespace {

constexpr Micros kRetry = 1 * kSecond;
// A voter tries again only when the leader next tells it to, which it does each election timeout.
constexpr Micros kStillNeeded = 3 * kSecond;
constexpr Micros kLogRetriesEvery = 10 * kSecond;
constexpr Micros kLookAgain = 10 * kMillisecond;

const char* Describe(CatchUp::Reason reason) {
  switch (reason) {
    case CatchUp::Reason::kTruncated:
      break;
    case CatchUp::Reason::kMemory:
      return "replaying the log does not fit in memory";
    case CatchUp::Reason::kDisk:
      return "replaying the log does not fit on the disk";
    case CatchUp::Reason::kSlow:
      return "this follower has too many unapplied entries";
  }
  return "the log entries that this node needs were truncated";
}

}  // namespace

CatchUp::CatchUp(io::Turns& turns, process::Host& host, io::Transport& transport,
                 mvcc::Store& store, Options options)
    : turns_(turns),
      store_(store),
      storage_(std::move(options.storage)),
      place_(std::move(options.place)),
      bytes_per_s_(options.bytes_per_s),
      cleaner_(host.MakeWorker(turns.loop(), "cleaner", process::Host::Urgency::kOneWaits)),
      fetcher_(turns, host, transport, store, storage_),
      spool_(turns, host, transport, *storage_.disk, options.spool),
      replay_(turns, host, *storage_.disk, store, spool_),
      voter_(options.spool.feed.voters_only) {}

void CatchUp::Stop() {
  cleaner_.reset();
  fetcher_.Stop();
  replay_.Stop();
  spool_.Stop();
}

void CatchUp::Want(Time now, const std::vector<api::Url>& sources, const Wish& wish) {
  if (busy()) return;
  if (closing_old_ || now < retry_at_) {
    look_at_ = std::max(retry_at_, now + kLookAgain);
    return;
  }
  reason_ = wish.reason;
  if (now >= quiet_until_) COPPICE_LOG(kInfo, "{}: fetching a snapshot", Describe(reason_));
  // Such a voter still receives the log.
  upstreams_ = voter_ && reason_ != Reason::kTruncated ? std::vector<api::Url>() : sources;
  const std::uint64_t free = storage_.disk->FreeBytes(place_.parent()).value_or(UINT64_MAX);
  const std::uint64_t spare = free - std::min(free, StateFetcher::kLeftFreeBytes);
  SnapshotRoom room = wish.room;
  // Only when in doubt, because a source with a limit sends rows, which take longer than files.
  if (wish.expected_bytes_max > spare) room.disk_bytes = std::max<std::uint64_t>(spare, 1);
  fetcher_.Begin({sources, place_.next_path(), wish.at_least, bytes_per_s_, room, free});
}

void CatchUp::Step(Time now) {
  stepped_at_ = now;
  if (now >= look_at_) look_at_ = kNever;
  if (now >= needed_until_) needed_until_ = kNever;
  fetcher_.Step(now);
  if (busy()) StepSpool(now);
  if (auto result = fetcher_.Take()) {
    if (result->ok()) {
      COPPICE_LOG(kInfo, "received a snapshot at entry {} as {}", (*result)->applied.value(),
                  (*result)->files ? "files" : "rows");
    }
    if (result->ok() && (*result)->state != nullptr && !spool_.files().empty()) {
      replay_.Begin(now, *std::move(*result));
    } else {
      Conclude(now, *std::move(result));
    }
  }
  if (auto result = replay_.Step(now)) {
    if (!result->ok()) fetcher_.Reject(result->status());
    Conclude(now, *std::move(result));
  }
  if (closing_old_) CloseOld();
}

void CatchUp::StepSpool(Time now) {
  if (fetcher_.busy() && head_ != fetcher_.head()) {
    head_ = fetcher_.head();
    spool_.Clear();
    if (head_ && !upstreams_.empty()) {
      std::stable_partition(upstreams_.begin(), upstreams_.end(),
                            [this](const api::Url& url) { return url == head_->source; });
      spool_.Begin(place_.next_spool_path(), {upstreams_, head_->applied, head_->term});
    }
  }
  spool_.Step(now, fetcher_.remaining_bytes());
}

void CatchUp::Conclude(Time now, StatusOr<StateFetcher::Fetched> result) {
  head_.reset();
  // A snapshot without a state is loaded at the next start, which replays the spool.
  if (!result.ok() || result->state != nullptr) spool_.Clear();
  failure_ = MessageOf(result.status());
  if (result.ok()) {
    fetched_ = *std::move(result);
    quiet_until_ = 0;
    needed_until_ = kNever;
    return;
  }
  retry_at_ = now + kRetry;
  needed_until_ = now + kStillNeeded;
  if (now < quiet_until_) return;
  quiet_until_ = now + kLogRetriesEvery;
  const bool skips = reason_ == Reason::kSlow;
  COPPICE_LOG(kWarn, "could not fetch a snapshot from any node: {}; {}", failure_,
              skips ? "it must fit beside the current store, so the backlog is applied meanwhile"
                    : "trying again");
}

Time CatchUp::NextDeadline() const {
  return std::min({fetcher_.NextDeadline(), spool_.NextDeadline(), look_at_, needed_until_,
                   busy() ? stepped_at_ + kSecond : kNever});
}

SnapshotProgress CatchUp::progress() const {
  using enum SnapshotProgress::Phase;
  if (!needed() || fetched_) return {};
  SnapshotProgress progress = replay_.busy() ? replay_.progress() : fetcher_.progress();
  if (progress.phase == kNone || progress.phase == kChoosingSource) {
    return {.phase = kChoosingSource, .problem = failure_};
  }
  if (head_) progress.source = head_->source.Address().ToString();
  if (progress.problem.empty()) progress.problem = spool_.problem();
  return progress;
}

Status CatchUp::Move(bool keeps_log) {
  const Index log_after = keeps_log ? place_.taken_at() : fetched_->applied;
  COPPICE_RETURN_IF_ERROR(place_.Move(*storage_.disk, log_after));
  COPPICE_LOG(kInfo, "installed a snapshot at entry {}, {} bytes", fetched_->applied.value(),
              fetched_->bytes);
  return OkStatus();
}

Status CatchUp::MoveToEmpty() {
  COPPICE_RETURN_IF_ERROR(storage_.remove_engine(place_.next_path()));
  return place_.Move(*storage_.disk, Index(0));
}

void CatchUp::BeginMove(std::function<Status()> discard_log) {
  moving_ = true;
  auto status = std::make_shared<Status>();
  cleaner_->Run(
      [this, status, discard_log = std::move(discard_log)] {
        *status = Move(/*keeps_log=*/!discard_log);
        if (!status->ok() || !discard_log) return;
        if (const Status discarded = discard_log(); !discarded.ok()) {
          *status = MakeStatus(StatusCode::kInternal, MessageOf(discarded));
        }
      },
      [this, status] {
        move_status_ = *status;
        turns_.Now();
      });
}

StatusOr<std::unique_ptr<mvcc::Generation>> CatchUp::EndMove() {
  moving_ = false;
  if (Status status = *std::exchange(move_status_, std::nullopt); !status.ok()) {
    // After Internal, the snapshot's directory may be the one that the next start opens.
    if (status.code() != StatusCode::kInternal) Drop();
    return status;
  }
  closing_old_ = true;
  ++moved_;
  return std::move(std::exchange(fetched_, std::nullopt)->state);
}

void CatchUp::Drop() {
  spool_.Clear();
  fetcher_.Discard(std::move(fetched_->state));
  fetched_.reset();
}

void CatchUp::Remove(const std::string& path) const {
  if (const Status removed = storage_.remove_engine(path); !removed.ok()) {
    COPPICE_LOG(kWarn, "{} is of no use any more, and cannot be removed: {}", path,
                MessageOf(removed));
  }
}

// Once nobody reads it. To close an engine and to free its index take long.
void CatchUp::CloseOld() {
  std::shared_ptr<mvcc::Generation> old = store_.snapshots().TakeRetired();
  if (old == nullptr) return;
  closing_old_ = false;
  cleaner_->Run(
      [this, old = std::move(old), path = place_.old_path()]() mutable {
        old = nullptr;
        Remove(path);
      },
      [] {});
}

}  // namespace coppice::node
