#include "learner/archive/shipper.h"

#include <algorithm>
#include <atomic>
#include <utility>
#include <vector>

#include "learner/archive/audit.h"

namespace coppice::learner {
namespace {

// A small segment counts as this much, which bounds the number of files.
constexpr std::uint64_t kSpooledBytesMin = 64U << 10;
constexpr int kRetriesAtStop = 3;

Status WriteSegment(const SegmentSpool& spool, std::uint64_t number, const Segment& segment) {
  return spool.Write(number, archive::EncodeObject(segment.header, segment.entries));
}

StatusOr<archive::Name> UploadSegment(archive::Target& target, const SegmentSpool& spool,
                                      std::uint64_t number) {
  COPPICE_ASSIGN_OR_RETURN(const archive::Object object, spool.Read(number));
  COPPICE_RETURN_IF_ERROR(target.Put(object.header.name, object.bytes));
  return object.header.name;
}

// Returns the first segment of the chain of `name` that sorts after `after`.
StatusOr<std::optional<archive::Name>> SegmentAfter(archive::Target& target,
                                                    const archive::Name& name,
                                                    const std::string& after) {
  std::optional<archive::Name> found;
  COPPICE_RETURN_IF_ERROR(target.List(archive::FolderOf(archive::Kind::kSegment, name.chain), after,
                                      [&found](const archive::Name& next) {
                                        found = next;
                                        return false;
                                      }));
  return found;
}

// Returns the chain's newest base. DataLoss unless the target's chain ends within the spool, or
// right before it: a rollback of the voters may have undone a later object, and the spool's lineage
// would not show that.
StatusOr<std::optional<archive::Name>> CheckContinues(archive::Target& target,
                                                      const SegmentSpool::Contents& spooled) {
  const archive::Name& last = spooled.last.name;
  std::optional<archive::Name> base = spooled.base;
  COPPICE_RETURN_IF_ERROR(target.List(archive::FolderOf(archive::Kind::kBase, last.chain),
                                      spooled.base ? spooled.base->ToString() : "",
                                      [&base](const archive::Name& name) {
                                        base = name;
                                        return true;
                                      }));
  COPPICE_ASSIGN_OR_RETURN(const auto later, SegmentAfter(target, last, last.ToString()));
  if (later || (base && base->last > last.last)) {
    return MakeStatus(StatusCode::kDataLoss, "the learner's spool was out of date");
  }
  std::string previous = spooled.first.previous;
  if (previous.empty()) return base;
  previous.pop_back();
  COPPICE_ASSIGN_OR_RETURN(const auto joint, SegmentAfter(target, spooled.first.name, previous));
  if (joint) return base;
  return MakeStatus(StatusCode::kDataLoss, "the learner's spool did not continue the archive");
}

// The earlier process has not looked for its last uploads, so this lists the log since the base.
StatusOr<Shipper::Resumption> ReadResumption(archive::Target& target,
                                             const SegmentSpool::Contents& spooled) {
  const std::string& chain = spooled.last.name.chain;
  Shipper::Resumption found;
  COPPICE_ASSIGN_OR_RETURN(found.base, CheckContinues(target, spooled));
  if (!found.base) return found;
  Index next = found.base->last + 1;
  const auto extend = [&](const archive::Name& segment) {
    if (Index(segment.number) > next) return false;
    next = segment.last + 1;
    if (segment.last < spooled.first.name.last) found.log.push_back(segment);
    if (found.log.size() > Audit::kRotatedMax) found.log.pop_front();
    return true;
  };
  COPPICE_RETURN_IF_ERROR(target.List(archive::FolderOf(archive::Kind::kSegment, chain),
                                      archive::NameBefore(archive::Kind::kSegment, chain, next),
                                      extend));
  found.log_whole = next >= Index(spooled.first.name.number);
  return found;
}

}  // namespace

Shipper::Shipper(process::Runtime& runtime, Uploader& uploader, SegmentSpool spool,
                 const Limits& limits, Events events)
    : loop_(runtime.core()),
      uploader_(uploader),
      spool_(std::move(spool)),
      limits_(limits),
      events_(std::move(events)),
      worker_(
          runtime.host().MakeWorker(runtime.core(), "spool", process::Host::Urgency::kOneWaits)) {}

StatusOr<std::optional<archive::Header>> Shipper::Recover() {
  COPPICE_ASSIGN_OR_RETURN(recovered_, spool_.Recover());
  for (const SegmentSpool::File& file : std::exchange(recovered_.files, {})) {
    Push({file.number, file.bytes});
  }
  unchecked_ = !idle();
  return idle() ? std::nullopt : std::optional(recovered_.last);
}

void Shipper::Push(Item item) {
  item.bytes = std::max(item.bytes, kSpooledBytesMin);
  bytes_ += item.bytes;
  next_number_ = item.number + 1;
  queue_.push_back(std::move(item));
}

void Shipper::Resume() {
  const auto found = std::make_shared<Resumption>();
  const auto check = [spooled = recovered_, found](archive::Target& target) -> Status {
    COPPICE_ASSIGN_OR_RETURN(*found, ReadResumption(target, spooled));
    return OkStatus();
  };
  uploader_.Run(check, [this, found](const Status& status) {
    if (!status.ok()) return Drop(std::string(MessageOf(status)));
    unchecked_ = false;
    events_.checked(*found);
    UploadNext();
  });
}

Status Shipper::Add(Segment segment) {
  const std::uint64_t bytes = segment.bytes;
  if (bytes_ >= limits_.spool_bytes || unwritten_bytes_ >= limits_.memory_bytes) {
    return MakeStatus(StatusCode::kResourceExhausted,
                      bytes_ >= limits_.spool_bytes
                          ? "the target was too slow or unreachable, and the spool was full"
                          : "the learner's disk was too slow for the spool");
  }
  const std::uint64_t number = next_number_;
  const Time fresh_as_of = segment.fresh_as_of;
  const auto shared = std::make_shared<const Segment>(std::move(segment));
  Push({number, bytes, fresh_as_of, shared});
  unwritten_bytes_ += bytes;
  const auto status = std::make_shared<Status>();
  worker_->Run([this, number, shared, status] { *status = WriteSegment(spool_, number, *shared); },
               [this, number, bytes, status] {
                 unwritten_bytes_ -= bytes;
                 Written(number, *status);
               });
  return OkStatus();
}

void Shipper::Written(std::uint64_t number, const Status& status) {
  const auto item = std::ranges::lower_bound(queue_, number, {}, &Item::number);
  if (item == queue_.end() || item->number != number) return;
  if (!status.ok())
    return Drop("the learner could not write to its spool: " + std::string(MessageOf(status)));
  // Freeing thousands of entries is left to the worker.
  worker_->Run([segment = std::move(item->unwritten)] {}, [] {});
  UploadNext();
}

void Shipper::UploadNext() {
  if (uploader_.busy() || queue_.empty() || queue_.front().unwritten != nullptr) return;
  const auto name = std::make_shared<archive::Name>();
  const auto upload = [spool = spool_, number = queue_.front().number,
                       name](archive::Target& target) -> Status {
    COPPICE_ASSIGN_OR_RETURN(*name, UploadSegment(target, spool, number));
    return OkStatus();
  };
  uploader_.Run(upload, [this, name, began = loop_.now()](const Status& status) {
    upload_time_ = loop_.now() - began;
    if (status.ok()) return Uploaded(*name);
    Drop("the learner's spool was damaged: " + std::string(MessageOf(status)));
  });
}

void Shipper::Uploaded(const archive::Name& name) {
  const Item item = std::move(queue_.front());
  queue_.pop_front();
  bytes_ -= item.bytes;
  shipped_as_of_ = item.fresh_as_of;
  if (const std::uint64_t number = std::exchange(kept_number_, item.number); number != 0) {
    worker_->Run([this, number] { spool_.Remove(number); }, [] {});
  }
  UploadNext();
  events_.shipped(name);
}

void Shipper::NoteBase(const archive::Name& base) {
  worker_->Run([this, base] { spool_.NoteBase(base); }, [] {});
}

void Shipper::Clear() {
  uploader_.Abandon();
  unchecked_ = false;
  // The newest go first, so that a crash meanwhile leaves no hole.
  std::vector<std::uint64_t> numbers;
  for (; !queue_.empty(); queue_.pop_back()) numbers.push_back(queue_.back().number);
  numbers.push_back(std::exchange(kept_number_, 0));
  bytes_ = 0;
  worker_->Run(
      [this, numbers = std::move(numbers)] {
        for (const std::uint64_t number : numbers) spool_.Remove(number);
      },
      [] {});
}

void Shipper::Drop(const std::string& why) {
  Clear();
  events_.dropped(why);
}

void Shipper::PollDisk(std::function<void(std::uint64_t)> done) {
  if (std::exchange(polling_, true)) return;
  const auto free_bytes = std::make_shared<std::uint64_t>();
  worker_->Run([this, free_bytes] { *free_bytes = spool_.FreeBytes(); },
               [this, free_bytes, done = std::move(done)] {
                 polling_ = false;
                 done(*free_bytes);
               });
}

Status Shipper::Finish(std::optional<Segment> last, Micros wait) {
  worker_.reset();
  if (last) Push({next_number_, 0, 0, std::make_shared<const Segment>(*std::move(last))});
  for (const Item& item : queue_) {
    if (item.unwritten == nullptr || WriteSegment(spool_, item.number, *item.unwritten).ok())
      continue;
    break;  // the upload ends at this segment, and names it
  }
  return idle() ? OkStatus() : UploadRest(wait);
}

// The files stay, for the next process repeats uploads safely, but this job may outlive the spool.
Status Shipper::UploadRest(Micros wait) {
  std::vector<std::uint64_t> numbers;
  for (const Item& item : queue_) numbers.push_back(item.number);
  const auto spooled = unchecked_ ? std::optional(recovered_) : std::nullopt;
  const auto too_late = std::make_shared<std::atomic<bool>>(false);
  const auto upload = [spool = spool_, numbers, spooled,
                       too_late](archive::Target& target) -> Status {
    if (spooled) COPPICE_RETURN_IF_ERROR(CheckContinues(target, *spooled).status());
    int failures = 0;
    for (std::size_t next = 0; next < numbers.size() && !*too_late;) {
      Status status = UploadSegment(target, spool, numbers[next]).status();
      if (!status.ok() && ++failures > kRetriesAtStop) return status;
      if (status.ok()) ++next;
    }
    return OkStatus();
  };
  Status status = uploader_.RunLast(upload, wait);
  *too_late = true;
  return status;
}

}  // namespace coppice::learner
