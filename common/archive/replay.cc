#include "common/archive/replay.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <future>
#include <utility>

#include "common/base/mutant.h"
#include "common/base/printable.h"

namespace coppice::archive {
namespace {

// ObjectQueue reads a list of objects in order, some of them ahead of time.
class ObjectQueue {
 public:
  ObjectQueue(const Workspace& workspace, std::function<Name(std::size_t)> name_at,
              std::size_t count)
      : workspace_(workspace), name_at_(std::move(name_at)), count_(count) {}

  StatusOr<Object> Next() {
    if (workspace_.on_progress) workspace_.on_progress(name_at_(asked_ - reads_.size()));
    // With both policies, a read is deferred if no thread can be started.
    const std::launch policy = workspace_.reads_ahead == 0
                                   ? std::launch::deferred
                                   : std::launch::async | std::launch::deferred;
    while (asked_ < count_ && reads_.size() <= workspace_.reads_ahead) {
      // libstdc++ passes the arguments a second time to defer, so they must not be moved from.
      const Name name = name_at_(asked_++);
      reads_.push_back(std::async(policy, ReadObject, std::ref(workspace_.target), name));
    }
    StatusOr<Object> object = reads_.front().get();
    reads_.pop_front();
    return object;
  }

 private:
  const Workspace& workspace_;
  const std::function<Name(std::size_t)> name_at_;
  const std::size_t count_;
  std::size_t asked_ = 0;
  std::deque<std::future<StatusOr<Object>>> reads_;
};

}  // namespace

StatusOr<std::unique_ptr<Replay>> Replay::Open(const Workspace& workspace, const Name& base) {
  COPPICE_ASSIGN_OR_RETURN(Object object, ReadObject(workspace.target, base));
  std::unique_ptr<Replay> replay(new Replay(workspace, std::move(object.header)));
  COPPICE_RETURN_IF_ERROR(replay->Download());
  COPPICE_ASSIGN_OR_RETURN(auto engine, workspace.storage.open_engine(workspace.directory));
  if (engine->FileFormat() != replay->base_.file_format) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      fmt::format("object {}: its files have the format {}, which this program "
                                  "cannot read",
                                  base.ToString(), Printable(replay->base_.file_format)));
  }
  COPPICE_ASSIGN_OR_RETURN(replay->machine_, state::OfflineMachine::Open(std::move(engine)));
  if (replay->mark().applied != base.last || replay->mark().revision != base.revision) {
    return Damaged(base, "its store is at another entry than its name gives");
  }
  return replay;
}

Status Replay::Download() {
  io::Disk& disk = *workspace_.storage.disk;
  COPPICE_RETURN_IF_ERROR(workspace_.storage.remove_engine(workspace_.directory));
  COPPICE_RETURN_IF_ERROR(disk.CreateDirectories(workspace_.directory));
  const Name& name = base_.name;
  ObjectQueue parts(
      workspace_, [&name](std::size_t part) { return name.Part(part); }, name.number);
  std::uint64_t read = 0;
  Object part;
  std::string_view left;  // of its body
  for (const mvcc::CheckpointFile& wanted : base_.files) {
    const std::string path = workspace_.directory + "/" + wanted.name;
    COPPICE_ASSIGN_OR_RETURN(const auto file, disk.Open(path, io::Disk::Mode::kCreate));
    for (std::uint64_t written = 0; written < wanted.size;) {
      if (left.empty()) {
        if (read++ == name.number) return Damaged(name, "its parts are shorter than its files");
        COPPICE_ASSIGN_OR_RETURN(part, parts.Next());
        left = part.body();
      }
      const std::string_view piece = left.substr(0, wanted.size - written);
      COPPICE_RETURN_IF_ERROR(file->WriteAt(written, piece));
      written += piece.size();
      left.remove_prefix(piece.size());
    }
  }
  return OkStatus();
}

Status Replay::Run(std::span<const Name> segments, const Goal& goal, const Observer& observe) {
  ObjectQueue queue(
      workspace_, [segments](std::size_t i) { return segments[i]; }, segments.size());
  for (const Name& name : segments) {
    // The very time of the last stamp can be restored without a later one.
    const bool optional = goal.time != 0 && goal.IsReachedBy(reached_) &&
                          (name.time > goal.time || name.revision == reached_.revision);
    const StatusOr<Object> segment = queue.Next();
    if (optional && !segment.ok()) break;
    COPPICE_RETURN_IF_ERROR(segment.status());
    if (Contradict(last_, segment->header)) {
      return Damaged(name,
                     "it is foreign: it belongs to another history than the object before it");
    }
    last_ = segment->header;
    COPPICE_ASSIGN_OR_RETURN(const bool whole, Apply(*segment, goal, observe));
    if (!whole) break;
    reached_ = Extend(reached_, name);
  }
  if (goal.revision == 0 || mark().revision <= goal.revision) return OkStatus();
  return MakeStatus(
      StatusCode::kFailedPrecondition,
      fmt::format("it was copied from etcd in one step with revision {}", mark().revision));
}

std::span<const EntryPtr> Replay::CutAt(std::span<const EntryPtr> entries, Micros time) {
  std::size_t count = entries.size();
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const mvcc::StampTime stamp = mvcc::StampTimeOf(*entries[i]);
    evidence_.doubts.Add(stamp);
    if (stamp.time == 0 || i > count) continue;
    if (stamp.time > time) {
      count = i;
      evidence_.next = stamp;
    } else if (!stamp.clamped) {
      trusted_ = entries[i]->index();
    }
  }
  return COPPICE_MUTANT(kExportWholeSegment) ? entries : entries.first(count);
}

StatusOr<bool> Replay::Apply(const Object& segment, const Goal& goal, const Observer& observe) {
  const Name& name = segment.header.name;
  const auto entries = DecodeEntries(segment.header, segment.body());
  if (!entries.ok()) return Damaged(name, MessageOf(entries.status()));
  const Index next = mark().applied + 1;
  COPPICE_CHECK(Index(name.number) <= next && next <= name.last + 1, "a route has no hole");
  std::span<const EntryPtr> left = std::span(*entries).subspan(next - Index(name.number));
  if (goal.time != 0) left = CutAt(left, goal.time);
  std::uint32_t digest = 0;
  while (!left.empty()) {
    // A client's command makes at most one revision.
    const Revision wanted = goal.revision == 0 ? INT64_MAX : goal.revision - mark().revision;
    if (wanted <= 0) return false;
    auto batch = left.first(std::min(left.size(), static_cast<std::size_t>(wanted)));
    if (trusted_ > mark().applied) {
      batch = batch.first(std::min<std::size_t>(batch.size(), trusted_ - mark().applied));
    }
    COPPICE_ASSIGN_OR_RETURN(const mvcc::ApplyOutput out, machine_->ApplySome(batch));
    if (out.applied == trusted_) evidence_.dated = mark().revision;
    left = left.subspan(out.applied + 1 - left.front()->index());
    for (const mvcc::EventBatchPtr& events : out.events) digest = ExtendDigest(digest, *events);
    if (!observe) continue;
    COPPICE_ASSIGN_OR_RETURN(const bool more, observe(out));
    if (!more) return false;
  }
  if (mark().applied != name.last) return false;
  if (next == Index(name.number) && digest != segment.header.digest) {
    return Damaged(name, "replaying it changes other keys than it did on the learner");
  }
  return true;
}

StatusOr<mvcc::Stamp> Replay::LastStamp() {
  COPPICE_ASSIGN_OR_RETURN(auto stamps, mvcc::StampReader::Open(*store().engine()));
  return stamps.From(mark().revision);
}

StatusOr<std::optional<mvcc::TimePosition>> Replay::Locate(Micros time,
                                                           const mvcc::ClockDoubts& doubts) {
  COPPICE_ASSIGN_OR_RETURN(auto stamps, mvcc::StampReader::Open(*store().engine()));
  const Micros newest = stamps.newest().time;
  // An empty store precedes every time, but without a stamp this cluster may not have existed yet.
  const bool unborn = newest == 0 && mark().revision == 1;
  if (unborn || (newest > time && !COPPICE_MUTANT(kExportWholeSegment))) return std::nullopt;
  mvcc::LogEvidence evidence = evidence_;
  evidence.doubts.Add(doubts);
  if (evidence.next.time == 0 && newest == time) evidence.next = {time + 1};
  COPPICE_ASSIGN_OR_RETURN(const mvcc::TimePosition position, stamps.Locate(time, evidence));
  return position;
}

}  // namespace coppice::archive
