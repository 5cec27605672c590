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

}  // namespace

CatchUp::CatchUp(io::Turns& turns, process::Host& host, io::Transport& transport,
                 mvcc::Store& store, Options options)
    : turns_(turns),
      store_(store),
      storage_(std::move(options.storage)),
      place_(std::move(options.place)),
      bytes_per_s_(options.bytes_per_s),
      cleaner_(host.MakeWorker(turns.loop(), "cleaner", process::Host::Urgency::kOneWaits)),
      fetcher_(turns, host, transport, store, NextDirectory(), Rng(host.RandomId())) {}

StateFetcher::Directory CatchUp::NextDirectory() {
  const auto open_empty = [this]() -> StatusOr<std::unique_ptr<mvcc::KvEngine>> {
    const std::string path = place_.next_path();
    COPPICE_RETURN_IF_ERROR(storage_.remove_engine(path));
    return storage_.open_engine(path);
  };
  return {open_empty, [this] { Remove(place_.next_path()); }};
}

void CatchUp::Want(Time now, const std::vector<api::Url>& sources, Index at_least,
                   SnapshotRoom room) {
  if (busy()) return;
  if (closing_old_ || now < retry_at_) {
    look_at_ = std::max(retry_at_, now + kLookAgain);
    return;
  }
  if (now >= quiet_until_ && room.strict) {
    COPPICE_LOG(kInfo, "replaying the log does not fit {}: fetching a snapshot",
                room.disk_bytes == 0 ? "in memory" : "on the disk");
  } else if (now >= quiet_until_) {
    COPPICE_LOG(kInfo, "the log entries that this node needs were truncated: fetching a snapshot");
  }
  fetcher_.Begin(sources, at_least, bytes_per_s_, room);
}

void CatchUp::Step(Time now) {
  if (now >= look_at_) look_at_ = kNever;
  if (now >= needed_until_) needed_until_ = kNever;
  fetcher_.Step(now);
  if (auto result = fetcher_.Take()) {
    if (result->ok()) {
      fetched_ = *std::move(*result);
      quiet_until_ = 0;
      needed_until_ = kNever;
    } else {
      retry_at_ = now + kRetry;
      needed_until_ = now + kStillNeeded;
      if (now >= quiet_until_) {
        quiet_until_ = now + kLogRetriesEvery;
        COPPICE_LOG(kWarn, "could not fetch a snapshot from any node: {}; trying again",
                    MessageOf(result->status()));
      }
    }
  }
  if (closing_old_) CloseOld();
}

Status CatchUp::Move(bool keeps_log) {
  const Index log_after = keeps_log ? place_.taken_at() : fetched_->applied;
  COPPICE_RETURN_IF_ERROR(place_.Move(*storage_.disk, log_after));
  COPPICE_LOG(kInfo, "installed a snapshot at entry {}, {} bytes", fetched_->applied.value(),
              fetched_->bytes);
  return OkStatus();
}

Status CatchUp::MoveToEmpty() {
  fetcher_.Stop();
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
