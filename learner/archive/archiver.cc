#include "learner/archive/archiver.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/archive/retention.h"
#include "common/base/log.h"

namespace coppice::learner {
namespace {

constexpr std::uint64_t kUnspooledBytesMax = 8 * Recorder::kSegmentBytes;
// A spool of this size is no backlog, and deleting it would not help a full disk.
constexpr std::uint64_t kSmallSpoolBytes = 4 * Recorder::kSegmentBytes;
constexpr std::size_t kPruneDeletesMax = 2000;  // before a base may begin

}  // namespace

Archiver::Archiver(const ArchiveOptions& options, std::string name, node::StoreTier& tier,
                   SegmentSpool spool)
    : options_(options),
      name_(std::move(name)),
      tier_(tier),
      errors_(tier.metrics().AddCounter("coppice_archive_errors_total",
                                        "Failed attempts to write to the archive, or to prune it")),
      gaps_(tier.metrics().AddCounter("coppice_archive_gaps_total",
                                      "Times that the archived log was interrupted")),
      bases_(
          tier.metrics().AddCounter("coppice_archive_bases_total", "Bases written to the archive")),
      restorable_as_of_(tier.runtime().host().clock().Now()),
      shipper_(tier.runtime(), log_uploader_, std::move(spool),
               {options.spool_bytes, kUnspooledBytesMax},
               {[this](Micros base_time) { Resumed(base_time); }, [this] { Publish(); },
                [this](const std::string& why) { EndChain(why); }}),
      base_writer_(tier.runtime(), tier.core().store(), base_uploader_, options.part_bytes,
                   {[this] { return Now().own; }, [this](const auto& base) { BaseEnded(base); }}) {
  AddGauges();
}

Archiver::~Archiver() {
  target_->Cancel();
  if (timer_ != 0) loop_.Cancel(timer_);
}

void Archiver::AddGauges() {
  const Clock& clock = tier_.runtime().host().clock();
  tier_.metrics().AddGauge(
      "coppice_archive_age_seconds", "Age of the newest state that the archive can restore", {},
      [this, &clock] { return static_cast<double>(clock.Now() - restorable_as_of_) / kSecond; });
  tier_.metrics().AddGauge("coppice_archive_spool_bytes", "Log that waits for its upload", {},
                           [this] { return static_cast<double>(spool_bytes_); });
}

Status Archiver::Recover() {
  COPPICE_ASSIGN_OR_RETURN(const std::optional<archive::Header> last, shipper_.Recover());
  if (!last) return OkStatus();
  recorder_.emplace(*last);
  schedule_.Logged(last->log_cost);
  unchecked_ = true;
  return OkStatus();
}

void Archiver::Start() {
  COPPICE_LOG(kInfo, "archiving to {}", options_.location.ToString());
  if (unchecked_) shipper_.Resume();
  if (unchecked_ && !recorder_->chain().starts_with(archive::LearnerFolder(name_) + "/")) {
    EndChain("the learner was renamed");
  }
  Tick();
}

void Archiver::Resumed(Micros base_time) {
  if (!std::exchange(unchecked_, false) || base_time == 0) return;
  recorder_->BaseWritten();
  const Recorder::Moment moment = Now();
  schedule_.HasBase(moment.now - std::max<Micros>(moment.wall - base_time, 0));
  prunes_ = true;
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
  if (now >= next_seal_) {
    next_seal_ = now + options_.interval;
    Seal();
  }
  CheckDisk();
  if (!base_writer_.busy() && !base_uploader_.busy()) BeginBaseOrPrune();
  Publish();
  timer_ = loop_.RunAt(std::min(next_seal_, now + kSecond), [this] { Tick(); });
}

void Archiver::Publish() {
  spool_bytes_ = shipper_.bytes();
  if (!schedule_.has_base()) return;
  const bool complete = recorder_ && recorder_->empty() && shipper_.idle();
  const Time as_of = complete ? tier_.core().gate().fresh_as_of() : shipper_.shipped_as_of();
  restorable_as_of_ = std::max<Time>(restorable_as_of_, as_of);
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
  const mvcc::Store& store = tier_.core().store();
  Revision revision = 0;
  store.Visit([&revision](const mvcc::ReadView& view) { revision = view.revision; });
  recorder_.emplace(archive::ChainName(name_, tier_.runtime().host().RandomId()), Now(), revision);
  schedule_.ChainBegan();
}

void Archiver::EndForeignChain() {
  if (recorder_->Contradicts(Now().own)) EndChain("the cluster was replaced");
}

void Archiver::EndSkippedChain() {
  const bool restarted = recorder_->resuming();
  if (!recorder_->empty()) Seal();
  EndChain(restarted ? "the learner restarted after entries that it had not spooled, or missed some"
                     : "the learner installed a snapshot");
}

void Archiver::EndChain(const std::string& why) {
  if (!recorder_) return;
  COPPICE_LOG(kWarn, "the archive has a gap until its next base: {}", why);
  recorder_.reset();
  unchecked_ = false;
  gap_ = why;
  gaps_.Add();
}

std::optional<Segment> Archiver::EndSegment() {
  std::optional<Segment> segment = recorder_ ? recorder_->Seal(Now()) : std::nullopt;
  if (segment) segment->header.log_cost = schedule_.Logged(segment->bytes);
  return segment;
}

void Archiver::Seal() {
  std::optional<Segment> segment = EndSegment();
  if (!segment) return;
  const Status added = shipper_.Add(*std::move(segment));
  if (!added.ok()) EndChain(std::string(MessageOf(added)));
}

// The apply pipeline may have put entries into the store that the loop has not seen.
void Archiver::Finish() {
  mvcc::Store& store = tier_.core().store();
  Index stored;
  store.Visit([&stored](const mvcc::ReadView& view) { stored = view.applied; });
  std::vector<EntryPtr> entries = tier_.core().applier().Waiting();
  std::erase_if(entries, [stored](const EntryPtr& entry) { return entry->index() > stored; });
  mvcc::ApplyOutput out;
  if (recorder_ && !recorder_->resuming() && !entries.empty() &&
      store.EventsFrom(recorder_->revision() + 1, entries.size() + 1, out.events) &&
      out.events.size() <= entries.size()) {
    recorder_->Add(entries, out);
  }
  shipper_.Finish(recorder_ && !recorder_->empty() ? EndSegment() : std::nullopt);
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
  const Time now = loop_.now();
  // A resumed chain may already have a base, and the store may still be behind it.
  const bool recording = recorder_ && !unchecked_ && tier_.core().applied() == recorder_->last();
  if (recording && schedule_.IsDue(now, tier_.core().store().HistoryBytes())) {
    schedule_.Began(now);
    const std::string cause = gap_.empty() ? "the learner began with an empty spool" : gap_;
    base_writer_.Begin(recorder_->chain(), schedule_.has_base() ? "" : cause);
  } else if (std::exchange(prunes_, false) && options_.retention != 0) {
    Prune();
  }
}

void Archiver::BaseEnded(const StatusOr<archive::Name>& base) {
  schedule_.Ended(loop_.now(), base.ok());
  if (!base.ok()) {
    errors_.Add();
    COPPICE_LOG(kWarn, "cannot write a base to the archive: {}", MessageOf(base.status()));
    return;
  }
  COPPICE_LOG(kInfo, "archived a base at revision {}", base->revision);
  if (recorder_ && recorder_->chain() == base->chain) recorder_->BaseWritten();
  bases_.Add();
  prunes_ = true;
}

void Archiver::Prune() {
  const archive::Retention retention{Now().wall - options_.retention,
                                     static_cast<std::size_t>(options_.bases_min)};
  const auto more = std::make_shared<bool>();
  const auto prune = [name = name_, retention, more](archive::Target& target) -> Status {
    COPPICE_ASSIGN_OR_RETURN(*more, archive::Prune(target, name, retention, kPruneDeletesMax));
    return OkStatus();
  };
  base_uploader_.RunOnce(prune, [this, more](const Status& status) {
    prunes_ = *more;
    if (status.ok()) return;
    COPPICE_LOG(kWarn, "cannot prune the archive until its next base: {}", MessageOf(status));
  });
}

}  // namespace coppice::learner
