#include "common/node/core/store_upkeep.h"

#include <sysexits.h>

#include <algorithm>
#include <utility>

#include "common/base/failpoint.h"
#include "common/base/log.h"

namespace coppice::node {
namespace {

constexpr Micros kFlushCheck = 1 * kSecond;
// Nothing announces that the last reader of a compacted view has left.
constexpr Micros kAwaitedCheck = 20 * kMillisecond;
// Smaller write buffers are not worth an early flush, which adds a file.
constexpr std::size_t kIdleFlushBytes = 4U << 20;
// Evicting values can take seconds after the memory limit was lowered, and heartbeats must go on.
constexpr unsigned kEvictionsPerTurn = 8;

}  // namespace

void EndProcessIfInDoubt(process::Host& host, const Status& status) {
  if (status.code() != StatusCode::kInternal && status.code() != StatusCode::kDataLoss) return;
  COPPICE_LOG(kError,
              "the store cannot be written, so this process exits: {}. Its data is in the voters' "
              "logs; repair the disk and restart",
              MessageOf(status));
  host.EndProcess(EX_IOERR);  // no destructor may touch the store any more
}

StoreUpkeep::StoreUpkeep(io::Turns& turns, process::Host& host, mvcc::Store& store,
                         const Options& options)
    : turns_(turns),
      host_(host),
      store_(store),
      options_(options),
      hasher_(turns, host, store),
      writer_(turns.loop(), host.clock(), store),
      last_flush_(turns.loop().now()),
      interval_(DrawInterval()) {}

void StoreUpkeep::Take(DefragmentStore request) {
  defragmenting_.push_back(request.call);
  defragment_ = true;
  store_.Visit([this](const mvcc::ReadView& view) { defragment_after_ = view.compact_revision; });
  turns_.Now();
}

void StoreUpkeep::Take(AwaitErased request) {
  erasing_.push_back(request.call);
  turns_.Now();
}

void StoreUpkeep::TakeReplies(std::vector<CoreReply>& replies) {
  for (Completion& completion : completed_) replies.emplace_back(std::move(completion));
  completed_.clear();
}

void StoreUpkeep::ReleaseMemory() {
  store_.engine()->ReleaseMemory();
  flush_wanted_ = store_.upkeep().unflushed_bytes() >= kIdleFlushBytes;
}

void StoreUpkeep::Stop() {
  hasher_.Stop();
  store_.engine()->StopCompacting();
  flusher_.reset();
}

void StoreUpkeep::Step(Time now, Index applied, bool lent) {
  lent_ = lent;
  const bool urgent = SetUrgency(now);
  if (!lent) {
    turns_.loop().Doing({"garbage collection"});
    const WriterUpkeep::Pending pending = writer_.Step(now);
    evictions_ = pending.values ? evictions_ + 1 : 0;
    if (evictions_ % kEvictionsPerTurn != 0 || (pending.rows && urgent)) turns_.Now();
    // Unlike Now, this lets the loop serve its connections first.
    if (pending.values || pending.rows) turns_.At(now);
  }
  if (!erasing_.empty() && store_.upkeep().Erased()) {
    for (const CallId call : std::exchange(erasing_, {})) completed_.push_back({call});
    turns_.Now();
  }
  const bool defragment =
      defragment_ && std::max<Revision>(store_.upkeep().ErasedThrough(), 0) >= defragment_after_;
  if (!flushing_ && (defragment || FlushDue(now, applied))) BeginFlush(now, defragment);
}

// Tells the hasher and the writer. Returns whether erasing comes before the loop's connections.
bool StoreUpkeep::SetUrgency(Time now) {
  ErasePressure::Level level;
  bool urgent = false;
  if (store_.upkeep().Erased()) {
    pressure_.Finished();
  } else {
    level = pressure_.Step(options_.memory.Current(), store_.Memory().demand());
    urgent = hurry_ || !store_.MemoryShortage().empty();
  }
  const bool unpaced = urgent || !erasing_.empty() || defragment_;
  const Micros delay = unpaced ? CompactionHasher::kAwaitedDelayMax : CompactionHasher::kDelayMax;
  hasher_.Step(now, level.skips_hash ? 0 : delay);
  writer_.SetUnpaced(unpaced);
  writer_.SetShareMin(level.share_min);
  return urgent;
}

Time StoreUpkeep::NextDeadline() const {
  const bool polls = !lent_ && (!erasing_.empty() || (defragment_ && !flushing_));
  const Time check = turns_.loop().now() + (polls ? kAwaitedCheck : kFlushCheck);
  return lent_ ? check : std::min(check, writer_.NextDeadline());
}

// Up to a third less, at random: voters that flush together are slow together, and so is the
// quorum.
Micros StoreUpkeep::DrawInterval() {
  const auto third = static_cast<std::uint64_t>(options_.flush_interval / 3);
  return options_.flush_interval - static_cast<Micros>(host_.RandomId() % (third + 1));
}

bool StoreUpkeep::FlushDue(Time now, Index applied) const {
  // Erasures have no entry, and free no space before they are flushed.
  if (store_.upkeep().flushed() == applied && store_.upkeep().unflushed_bytes() == 0) return false;
  const Time since = now - last_flush_;
  // A flush that failed leaves the bytes where they are: no second one at once.
  if (since < kFlushCheck) return false;
  if (store_.upkeep().flushed() < flush_through_ && flush_through_ <= applied) return true;
  return flush_wanted_ || since >= interval_ ||
         store_.upkeep().unflushed_bytes() >= options_.flush_bytes ||
         failpoint::Reached("flush.due") != failpoint::Fault::kNone;
}

void StoreUpkeep::BeginFlush(Time now, bool defragment) {
  flusher_.reset();
  flushing_ = true;
  flush_wanted_ = false;
  last_flush_ = now;
  interval_ = DrawInterval();
  if (defragment) defragment_ = false;
  flusher_ = host_.Run([this, defragment] { RunFlush(defragment); });
}

// On the flush thread.
void StoreUpkeep::RunFlush(bool defragment) {
  failpoint::Pass("flush.before");
  const Status status = store_.upkeep().Flush();
  EndProcessIfInDoubt(host_, status);
  failpoint::Pass("flush.after");
  std::optional<Status> defragmented;
  if (defragment) {
    defragmented = status.ok() ? store_.upkeep().Defragment() : status;
  }
  turns_.loop().Post([this, status, defragmented] { Flushed(status, defragmented); });
}

void StoreUpkeep::Flushed(const Status& status, const std::optional<Status>& defragmented) {
  flushing_ = false;
  // One result answers all requests, so it has to be that of a run which began after the last.
  if (defragmented && !defragment_) {
    ++defragmentations_;
    for (const CallId call : std::exchange(defragmenting_, {})) {
      completed_.push_back({call, *defragmented});
    }
  }
  if (defragmented || defragment_) turns_.Now();
  const bool logged = std::exchange(flush_failed_, !status.ok());
  if (status.ok() || logged) return;
  COPPICE_LOG(kError, "cannot flush the store: {}; the log keeps what it would have saved",
              MessageOf(status));
}

}  // namespace coppice::node
