#include "learner/archive/archiver.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/archive/retention.h"
#include "common/base/log.h"
#include "common/node/status_page.h"
#include "common/state/machine.h"

namespace coppice::learner {
namespace {

constexpr std::uint64_t kUnspooledBytesMax = 8 * Recorder::kSegmentBytes;
// A spool of this size is no backlog, and deleting it would not help a full disk.
constexpr std::uint64_t kSmallSpoolBytes = 4 * Recorder::kSegmentBytes;
constexpr std::size_t kPruneDeletesMax = 2000;  // before a base may begin
constexpr Micros kPruneLogInterval = 60 * kSecond;
// Bounds of the time for which a segment grows in memory while the one before it is uploaded.
constexpr Micros kGrowthMin = 5 * kSecond;
constexpr Micros kGrowthMax = 60 * kSecond;
constexpr Micros kBehindAfter = 60 * kSecond;  // beyond the interval
constexpr const char* kEmptySpool = "the learner began with an empty spool";
constexpr const char* kNotSpooled = "the learner restarted after entries that it had not spooled: ";

}  // namespace

Archiver::Archiver(const ArchiveOptions& options, std::string name, node::StoreTier& tier,
                   SegmentSpool spool, std::function<void()> on_corrupt_store)
    : options_(options),
      name_(std::move(name)),
      tier_(tier),
      on_corrupt_store_(std::move(on_corrupt_store)),
      errors_(tier.metrics().AddCounter(
          "coppice_archive_errors_total",
          "Failed attempts to write to the archive, or to list or prune it")),
      gaps_(tier.metrics().AddCounter("coppice_archive_gaps_total",
                                      "Times that the archived log was interrupted")),
      bases_(
          tier.metrics().AddCounter("coppice_archive_bases_total", "Bases written to the archive")),
      shipper_(tier.runtime(), log_uploader_, std::move(spool),
               {options.spool_bytes, kUnspooledBytesMax},
               {[this](const auto& found) { Resumed(found); },
                [this](const archive::Name& segment) { Shipped(segment); },
                [this](const std::string& why) { EndChain(why); }}),
      base_writer_(tier.runtime(), tier.core().store(), base_uploader_, options.part_bytes,
                   {[this] { return BaseTaken(); }, [this](const auto& base) { BaseEnded(base); }}),
      auditor_(tier.runtime(), target_, errors_, options,
               {[this] { RecordGap(kEmptySpool); }, [this] { Publish(); },
                [this](const std::string& why) { ObjectsLost(why); }}) {
  AddGauges();
}

Archiver::~Archiver() {
  target_->Cancel();
}

void Archiver::AddGauges() {
  tier_.status_page().SetArchive([this] { return Figures(); });
  tier_.metrics().AddGauge("coppice_archive_age_seconds",
                           "Age of the newest state that the archive can restore", {},
                           [this] { return static_cast<double>(Figures().age) / kSecond; });
  tier_.metrics().AddGauge("coppice_archive_spool_bytes", "Log that waits for its upload", {},
                           [this] { return static_cast<double>(spool_bytes_); });
}

ui::ArchiveFigures Archiver::Figures() const {
  const Micros age = std::max<Micros>(tier_.runtime().host().clock().Now() - restorable_as_of_, 0);
  if (in_gap_) return {ui::ArchiveState::kInGap, age};
  const bool behind = age > options_.interval + kBehindAfter;
  return {behind ? ui::ArchiveState::kBehind : ui::ArchiveState::kCurrent, age};
}

Status Archiver::Recover() {
  COPPICE_ASSIGN_OR_RETURN(const std::optional<archive::Header> last, shipper_.Recover());
  if (!last) return OkStatus();
  recorder_.emplace(*last);
  schedule_.Logged(last->log_cost);
  auditor_.ChainBegan(last->name.chain);
  unchecked_ = true;
  return OkStatus();
}

void Archiver::Start() {
  COPPICE_LOG(kInfo, "archiving to {}", options_.location.ToString());
  unchecked_ ? shipper_.Resume() : auditor_.Survey(name_);
  if (unchecked_ && !recorder_->chain().starts_with(archive::LearnerFolder(name_) + "/")) {
    EndChain("the learner was renamed");
  }
  if (recorder_) EndForeignChain();
  if (recorder_ && tier_.core().applied() > recorder_->last()) FetchUnspooled();
  Tick();
}

// The store does not wait for the spool, so the earlier process may have flushed entries that it
// had not spooled.
void Archiver::FetchUnspooled() {
  const replica::LogPosition stored = Now().own.lineage.last;
  const replica::LogPosition after =
      recorder_->Skip(stored, state::AppliedMarkOf(tier_.core().store()).revision);
  COPPICE_LOG(kInfo, "fetching entries {} to {} again for the archive", after.index.value() + 1,
              stored.index.value());
  fetcher_.emplace(tier_, LogFetcher::Wanted{after, stored, kUnspooledBytesMax},
                   std::bind_front(&Archiver::Fetched, this));
}

void Archiver::Fetched(StatusOr<std::vector<EntryPtr>> entries) {
  fetcher_.reset();
  if (!entries.ok()) return EndChain(kNotSpooled + std::string(MessageOf(entries.status())));
  Segment segment = recorder_->Fill(*std::move(entries), Now());
  segment.header.log_cost = schedule_.Logged(segment.bytes);
  Ship(std::move(segment));
}

void Archiver::Resumed(const Shipper::Resumption& found) {
  if (!std::exchange(unchecked_, false) || !found.base) return;
  recorder_->BaseWritten();
  if (!found.log_whole) return ObjectsLost("the target lost a part of the log");
  const Recorder::Moment moment = Now();
  schedule_.HasBase(moment.now - std::max<Micros>(moment.wall - found.base->through, 0));
  auditor_.Based(*found.base, found.log);
}

void Archiver::Shipped(const archive::Name& segment) {
  auditor_.Shipped(segment);
  Publish();
  SealIfDue();
}

Recorder::Moment Archiver::Now() const {
  const node::ReplicaCore& core = tier_.core();
  const Clock& clock = tier_.runtime().host().clock();
  Recorder::Moment moment{clock.Now(), clock.UnixMicros(), core.gate().fresh_as_of(), {}};
  moment.own.cluster_id = core.lineage().cluster_id();
  moment.own.lineage = core.lineage().Get();
  moment.own.lineage.last = {core.applied(), core.applied_term()};
  return moment;
}

void Archiver::Applied(std::span<const EntryPtr> entries, const mvcc::ApplyOutput& out) {
  if (recorder_ && recorder_->resuming()) EndForeignChain();
  if (!recorder_) return;
  if (!recorder_->Add(entries, out)) return EndSkippedChain();
  if (fetcher_ && recorder_->bytes() > kUnspooledBytesMax) {
    return EndChain(kNotSpooled + std::string("too many others came while it fetched them"));
  }
  if (recorder_->full()) Seal();
}

void Archiver::Tick() {
  const Time now = loop_.now();
  if (recorder_ && recorder_->resuming()) EndForeignChain();
  if (recorder_ && tier_.core().applied() > recorder_->last()) EndSkippedChain();
  if (!recorder_ && MayBeginChain()) BeginChain();
  if (recorder_ && tier_.core().gate().fresh_as_of() != 0) {
    confirmer_.Step(now, recorder_->revision());
  }
  SealIfDue();
  CheckDisk();
  auditor_.Tick();
  if (store_corrupt_) on_corrupt_store_();
  if (!base_writer_.busy() && !base_uploader_.busy()) BeginBaseOrPrune();
  Publish();
  const Time next = next_seal_ > now ? next_seal_ : now + options_.interval;
  timer_.At(std::min(next, now + kSecond), [this] { Tick(); });
}

void Archiver::Publish() {
  spool_bytes_ = shipper_.bytes();
  const Time found_at = auditor_.found_at();
  if (found_at == kNever) return;
  if (recorder_) in_gap_ = false;
  const bool complete = recorder_ && recorder_->empty() && shipper_.idle();
  const Time as_of = complete ? tier_.core().gate().fresh_as_of() : shipper_.shipped_as_of();
  const Time newest = std::max<Time>(restorable_as_of_, as_of);
  const bool trusted = loop_.now() - found_at < Audit::kTrustedFor;
  restorable_as_of_ = trusted ? newest : std::min(newest, found_at);
}

// --- Chains.

bool Archiver::MayBeginChain() const {
  const node::ReplicaCore& core = tier_.core();
  // A first chain waits until the learner has joined. A later one keeps the gap short.
  const bool joined = core.applied() != Index() && !tier_.catch_up().needed() &&
                      (!gap_.empty() || core.gate().fresh_as_of() != 0);
  return joined && !base_writer_.busy() && !schedule_.pausing(loop_.now()) &&
         shipper_.bytes() <= options_.spool_bytes / 2;
}

void Archiver::BeginChain() {
  recorder_.emplace(archive::ChainName(name_, tier_.runtime().host().RandomId()), Now(),
                    state::AppliedMarkOf(tier_.core().store()).revision);
  schedule_.NeedsBase();
  auditor_.ChainBegan(recorder_->chain());
  next_seal_ = 0;  // only a spooled segment lets the next process continue the chain
}

void Archiver::EndForeignChain() {
  if (recorder_->Contradicts(Now().own)) EndChain("the cluster was replaced");
}

void Archiver::EndSkippedChain() {
  if (!recorder_->empty()) Seal();
  EndChain("the learner installed a snapshot");
}

void Archiver::EndChain(const std::string& why) {
  if (!recorder_) return;
  recorder_.reset();
  fetcher_.reset();
  unchecked_ = false;
  gap_ = why;
  RecordGap(why);
}

void Archiver::RecordGap(const std::string& why) {
  COPPICE_LOG(kWarn, "the archive has a gap until its next base: {}", why);
  gaps_.Add();
  in_gap_ = true;
}

// The chain goes on, because an earlier base may still make its log restorable. A base that is
// being written may be older than a lost segment.
void Archiver::ObjectsLost(const std::string& why) {
  gap_ = why;
  RecordGap(why);
  restorable_as_of_ = started_;
  base_writer_.Abandon(MakeStatus(StatusCode::kAborted, why));
  schedule_.NeedsBase();
}

std::optional<Segment> Archiver::EndSegment() {
  std::optional<Segment> segment = recorder_ ? recorder_->Seal(Now()) : std::nullopt;
  if (segment) segment->header.log_cost = schedule_.Logged(segment->bytes);
  return segment;
}

// A segment grows until the one before it is uploaded, so that slow uploads build no backlog.
// During an outage it still goes to the spool, where it survives a crash.
void Archiver::SealIfDue() {
  const Time now = loop_.now();
  const Micros growth = std::clamp(2 * shipper_.upload_time(), kGrowthMin, kGrowthMax);
  if (now < next_seal_ || (!shipper_.idle() && now < sealed_at_ + growth)) return;
  next_seal_ = now + options_.interval;
  Seal();
}

void Archiver::Seal() {
  if (std::optional<Segment> segment = EndSegment()) Ship(*std::move(segment));
}

void Archiver::Ship(Segment segment) {
  sealed_at_ = loop_.now();
  const Status added = shipper_.Add(std::move(segment));
  if (!added.ok()) EndChain(std::string(MessageOf(added)));
}

// The apply pipeline may have put entries into the store that the loop has not seen.
void Archiver::Finish() {
  fetcher_.reset();
  mvcc::Store& store = tier_.core().store();
  const Index stored = state::AppliedMarkOf(store).applied;
  std::vector<EntryPtr> entries = tier_.core().applier().Waiting();
  std::erase_if(entries, [stored](const EntryPtr& entry) { return entry->index() > stored; });
  mvcc::ApplyOutput out;
  if (recorder_ && !recorder_->resuming() && !entries.empty() &&
      store.EventsFrom(recorder_->revision() + 1, entries.size() + 1, out.events) &&
      out.events.size() <= entries.size()) {
    recorder_->Add(entries, out);
  }
  const Status uploaded = shipper_.Finish(
      recorder_ && !recorder_->empty() ? EndSegment() : std::nullopt, options_.stop_wait);
  if (uploaded.ok()) return;
  COPPICE_LOG(kWarn, "the archive lacks the last writes until this learner runs again: {}",
              MessageOf(uploaded));
}

// --- Disk space.

void Archiver::CheckDisk() {
  base_writer_.ReleaseIfNeeded();
  const int failures = tier_.catch_up().fetcher().counts().disks_full;
  if (std::exchange(snapshots_without_space_, failures) != failures) ReleaseDiskSpace();
  if (shipper_.bytes() <= kSmallSpoolBytes) return;
  shipper_.PollDisk([this](std::uint64_t free_bytes) {
    if (free_bytes < options_.free_bytes_min) ReleaseDiskSpace();
  });
}

bool Archiver::ReleaseDiskSpace() {
  const bool backlog = shipper_.bytes() > kSmallSpoolBytes;
  const bool pins = base_writer_.busy();
  if (backlog) {
    shipper_.Clear();
    EndChain("the learner's disk was nearly full, so it deleted its spool");
  }
  base_writer_.Abandon(MakeStatus(StatusCode::kResourceExhausted, "the disk is nearly full"));
  return backlog || pins;
}

// --- Bases and retention.

void Archiver::BeginBaseOrPrune() {
  if (store_corrupt_) return;
  const Time now = loop_.now();
  // A resumed chain may already have a base, and the store may still be behind it.
  // While entries are fetched, the spool could not reach a new base.
  const bool recording =
      recorder_ && !unchecked_ && !fetcher_ && tier_.core().applied() == recorder_->last();
  if (recording && schedule_.IsDue(now, tier_.core().store().HistoryBytes())) {
    schedule_.Began(now);
    const std::string cause = gap_.empty() ? kEmptySpool : gap_;
    base_writer_.Begin(recorder_->chain(), schedule_.has_base() ? "" : cause);
  } else if (recorder_ && now >= next_prune_ && auditor_.found_at() != kNever) {
    Prune();
  }
}

// The next process continues a chain only if the spool reaches its newest base.
archive::Header Archiver::BaseTaken() {
  if (recorder_ && !recorder_->empty()) Seal();
  return Now().own;
}

void Archiver::BaseEnded(const StatusOr<archive::Name>& base) {
  schedule_.Ended(loop_.now(), base.ok());
  if (!base.ok()) {
    errors_.Add();
    store_corrupt_ = archive::IsDamage(base.status());
    if (store_corrupt_) {
      COPPICE_LOG(kError, "this learner's store is corrupt, so it will fetch a new one: {}",
                  MessageOf(base.status()));
    } else {
      COPPICE_LOG(kWarn, "cannot write a base to the archive: {}", MessageOf(base.status()));
    }
    return;
  }
  COPPICE_LOG(kInfo, "archived a base at revision {}", base->revision);
  if (recorder_ && recorder_->chain() == base->chain) recorder_->BaseWritten();
  bases_.Add();
  shipper_.NoteBase(*base);
  auditor_.Based(*base);
  if (options_.retention != 0) next_prune_ = loop_.now();
}

void Archiver::Prune() {
  next_prune_ = kNever;
  const Micros wall = Now().wall;
  // While the cluster is attached, its newest stamp stays as it is, however much is written.
  bool attached = false;
  tier_.core().store().Visit(
      [&attached](const mvcc::ReadView& view) { attached = mvcc::IsAttached(view.attachment); });
  const Micros stamped = attached ? 0 : base_writer_.stamped();
  const archive::Retention retention{stamped == 0 ? wall : std::min(wall, stamped),
                                     options_.retention,
                                     static_cast<std::size_t>(options_.bases_min)};
  const auto pruned = std::make_shared<archive::Pruned>();
  const auto prune = [chain = recorder_->chain(), retention, pruned](archive::Target& target) {
    *pruned = archive::Prune(target, chain, retention, kPruneDeletesMax);
    return pruned->error;
  };
  base_uploader_.RunOnce(prune, [this, pruned](const Status& status) {
    if (pruned->deleted > 0 || status.ok()) prune_backoff_.Reset();
    if (pruned->deleted == kPruneDeletesMax) next_prune_ = loop_.now();
    if (status.ok()) return;
    next_prune_ = loop_.now() + prune_backoff_.Next();
    if (loop_.now() < next_prune_log_) return;
    next_prune_log_ = loop_.now() + kPruneLogInterval;
    COPPICE_LOG(kWarn, "cannot prune the archive, and will retry: {}", MessageOf(status));
  });
}

}  // namespace coppice::learner
