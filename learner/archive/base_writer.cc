#include "learner/archive/base_writer.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "common/mvcc/checkpoint.h"
#include "common/mvcc/stamps/stamp_reader.h"

namespace coppice::learner {
namespace {

// UntilSet lets a read of rows go on until a flag is set.
class UntilSet final : public mvcc::Effort {
 public:
  explicit UntilSet(const std::atomic<bool>& stop) : Effort(kSteps, /*rows=*/true), stop_(stop) {}

 private:
  static constexpr std::int64_t kSteps = 100'000;
  std::int64_t More() override { return stop_ ? 0 : kSteps; }

  const std::atomic<bool>& stop_;
};

}  // namespace

// Work is one base. The loop and the worker use it in turn.
struct BaseWriter::Work {
  Status Take(mvcc::Store& store, const Clock& clock, std::size_t part_bytes) {
    COPPICE_ASSIGN_OR_RETURN(checkpoint, engine->TakeCheckpoint());
    const mvcc::AppliedMark mark = checkpoint->mark();
    COPPICE_ASSIGN_OR_RETURN(auto stamps, mvcc::StampReader::Open(*engine));
    COPPICE_ASSIGN_OR_RETURN(const mvcc::Stamp last, stamps.From(mark.revision));
    stamped = stamps.newest().time;
    archive::Name& name = header.name;
    name.last = mark.applied;
    name.revision = mark.revision;
    name.through =
        std::min(std::max(clock.UnixMicros(), stamps.newest().time + 1), mvcc::kStampTimeMax);
    name.time = last.revision == mark.revision ? stamps.newest().time : name.through;
    header.file_format = engine->FileFormat();
    header.files = checkpoint->files();
    std::uint64_t bytes = 0;
    for (const mvcc::CheckpointFile& each : header.files) bytes += each.size;
    name.number = (bytes + part_bytes - 1) / part_bytes;
    // This fails if a compaction has passed that revision meanwhile.
    UntilSet effort(abandoned);
    mvcc::HistoryHash hash;
    const mvcc::Error error = store.HashKv({.revision = mark.revision}, &effort, hash);
    if (error == mvcc::Error::kDamaged) {
      return MakeStatus(StatusCode::kDataLoss, "a row of the store is corrupt");
    }
    if (error == mvcc::Error::kUnreadable) {
      return MakeStatus(StatusCode::kUnavailable, "a row of the store cannot be read");
    }
    if (error == mvcc::Error::kNone && !effort.over()) header.hash = hash;
    return OkStatus();
  }

  Status ReadPart(std::size_t part_bytes) {
    std::string body;
    while (file < header.files.size() && body.size() < part_bytes) {
      const std::uint64_t left = header.files[file].size - offset;
      const std::size_t size = std::min<std::uint64_t>(left, part_bytes - body.size());
      COPPICE_RETURN_IF_ERROR(checkpoint->Read(file, offset, size, body));
      offset = size == left ? 0 : offset + size;
      if (size < left) continue;
      // Only a check after the read covers the bytes that were read.
      COPPICE_RETURN_IF_ERROR(checkpoint->Verify(file));
      checkpoint->Release(file++);
    }
    const std::string previous = parts == 0 ? "" : header.name.Part(parts - 1).ToString();
    part = archive::EncodeObject(
        {header.name.Part(parts), header.cluster_id, header.lineage, previous}, body);
    return OkStatus();
  }

  archive::Header header;
  std::shared_ptr<mvcc::KvEngine> engine;  // constant; outlives the checkpoint
  std::unique_ptr<mvcc::Checkpoint> checkpoint;
  Micros stamped = 0;
  std::size_t file = 0;  // where the next part begins
  std::uint64_t offset = 0;
  std::uint64_t parts = 0;  // that were read
  std::string part;
  std::atomic<bool> abandoned{false};
};

BaseWriter::BaseWriter(process::Runtime& runtime, mvcc::Store& store, Uploader& uploader,
                       std::size_t part_bytes, Events events)
    : clock_(runtime.host().clock()),
      store_(store),
      uploader_(uploader),
      part_bytes_(part_bytes),
      events_(std::move(events)),
      worker_(
          runtime.host().MakeWorker(runtime.core(), "base", process::Host::Urgency::kOneWaits)) {}

BaseWriter::~BaseWriter() {
  if (busy()) work_->abandoned = true;
}

void BaseWriter::Begin(const std::string& chain, const std::string& gap) {
  work_ = std::make_shared<Work>();
  work_->header.name = {archive::Kind::kBase, chain};
  work_->header.gap = gap;
  work_->engine = store_.engine();
  OnWorker([this](Work& work) { return work.Take(store_, clock_, part_bytes_); },
           [this] {
             const archive::Header own = events_.taken();
             const mvcc::AppliedMark mark = work_->checkpoint->mark();
             stamped_ = work_->stamped;
             work_->header.cluster_id = own.cluster_id;
             work_->header.lineage = own.lineage;
             work_->header.lineage.last = {mark.applied, mark.term};
             UploadNext();
           });
}

void BaseWriter::OnWorker(std::function<Status(Work&)> step, std::function<void()> next) {
  const auto status = std::make_shared<Status>();
  worker_->Run([work = work_, step = std::move(step), status] { *status = step(*work); },
               [this, work = std::weak_ptr(work_), next = std::move(next), status] {
                 if (!busy() || work.owner_before(work_) || work_.owner_before(work)) return;
                 if (work_->engine != store_.engine()) return ReleaseIfNeeded();
                 if (!status->ok()) return End(*status);
                 next();
               });
}

void BaseWriter::UploadNext() {
  const archive::Name base = work_->header.name;
  if (work_->parts == base.number) {
    return Upload(base, archive::EncodeObject(work_->header), [this, base] { End(base); });
  }
  OnWorker([this](Work& work) { return work.ReadPart(part_bytes_); },
           [this, base] {
             Upload(base.Part(work_->parts++), std::move(work_->part), [this] { UploadNext(); });
           });
}

void BaseWriter::Upload(archive::Name name, std::string object, std::function<void()> next) {
  uploader_.Run(
      [name = std::move(name), object = std::make_shared<const std::string>(std::move(object))](
          archive::Target& target) { return target.Put(name, *object); },
      [this, next = std::move(next)](const Status& status) {
        status.ok() ? next() : End(MakeStatus(StatusCode::kAborted, MessageOf(status)));
      });
}

void BaseWriter::ReleaseIfNeeded() {
  if (!busy()) return;
  if (work_->engine != store_.engine()) {
    return End(MakeStatus(StatusCode::kAborted, "a snapshot has replaced the store"));
  }
  // Otherwise the worker has the checkpoint.
  if (!uploader_.busy() || std::exchange(checking_, true)) return;
  const auto needed = std::make_shared<bool>();
  worker_->Run([work = work_, needed] { *needed = work->checkpoint->HoldsNeededSpace(); },
               [this, needed] {
                 checking_ = false;
                 if (*needed) {
                   Abandon(MakeStatus(StatusCode::kResourceExhausted, "the disk is nearly full"));
                 }
               });
}

void BaseWriter::Abandon(const Status& why) {
  if (busy()) End(why);
}

void BaseWriter::End(const StatusOr<archive::Name>& base) {
  uploader_.Abandon();
  work_->abandoned = true;
  worker_->Run([work = std::move(work_)] {}, [] {});  // which deletes the checkpoint's files
  events_.ended(base);
}

}  // namespace coppice::learner
