#include "common/node/snapshot/spool_replay.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "common/base/mutant.h"
#include "common/node/snapshot/replay_entries.h"
#include "common/state/machine.h"

namespace coppice::node {
namespace {

constexpr std::size_t kReplayFilesMax = 4;  // in one task of the worker
// So few files are left to the voters, whose logs have at least 64 MiB.
constexpr std::size_t kFilesLeftMax = 4;
constexpr Micros kLosingAfter = 15 * kSecond;

// Returns the file's entries that follow `applied`.
StatusOr<std::vector<EntryPtr>> ReadSpoolFile(io::Disk& disk, const std::string& path,
                                              Index applied) {
  COPPICE_ASSIGN_OR_RETURN(const auto file, disk.Open(path, io::Disk::Mode::kMustExist));
  COPPICE_ASSIGN_OR_RETURN(const std::uint64_t size, file->Size());
  std::string bytes;
  COPPICE_RETURN_IF_ERROR(file->ReadAt(0, size, bytes));
  std::vector<EntryPtr> entries;
  std::string_view rest = bytes;
  do {
    EntryPtr entry;
    if (Entry::Read(rest, entry) != RecordError::kOk || entry->index() > applied + 1) {
      return MakeStatus(StatusCode::kDataLoss,
                        fmt::format("{} lacks entry {}", path, applied.value() + 1));
    }
    if (entry->index() <= applied) continue;
    applied = entry->index();
    entries.push_back(std::move(entry));
  } while (!rest.empty());
  return entries;
}

// Applies the file, and removes it.
Status ReplaySpoolFile(io::Disk& disk, const std::string& path, state::Machine& machine) {
  mvcc::Store& store = machine.store();
  COPPICE_ASSIGN_OR_RETURN(const auto entries,
                           ReadSpoolFile(disk, path, state::AppliedMarkOf(store).applied));
  COPPICE_RETURN_IF_ERROR(ReplayEntries(entries, machine));
  return disk.Remove(path);
}

void LogReplayStop(const Status& status) {
  if (!status.ok()) COPPICE_LOG(kWarn, "stopped replaying the spool: {}", MessageOf(status));
}

}  // namespace

struct SpoolReplay::Staged {
  enum class Stage : std::uint8_t { kUnflushed, kFlushed, kClosed };

  void Replay(io::Disk& disk, const std::vector<std::string>& paths, mvcc::Store& owner) {
    Status status;
    if (store == nullptr) {
      store = owner.snapshots().Stage(std::move(fetched.state));
      machine = std::make_unique<state::Machine>(*store);
      status = machine->Load();
    }
    for (const std::string& path : paths) {
      if (status.ok()) status = ReplaySpoolFile(disk, path, *machine);
    }
    LogReplayStop(status);
    stopped = !status.ok();
    stage = Stage::kUnflushed;
    const mvcc::AppliedMark mark = state::AppliedMarkOf(*store);
    fetched.applied = mark.applied;
    fetched.term = mark.term;
  }

  void Flush() {
    if (!COPPICE_MUTANT(kUnflushedState)) failure = store->upkeep().Flush();
    stopped = stopped || !failure.ok();
    stage = Stage::kFlushed;
  }

  // Without a state, the node frees its old index first, and RecoverSpool replays the rest.
  void Close(mvcc::Store& owner) {
    machine = nullptr;
    const bool keep = failure.ok() && (store->MemoryShortage().empty() || owner.KeyCount() == 0);
    if (keep) fetched.state = owner.snapshots().Unstage(std::move(store));
    store = nullptr;
    stage = Stage::kClosed;
  }

  Fetched fetched;
  std::unique_ptr<mvcc::Store> store;
  std::unique_ptr<state::Machine> machine;
  Stage stage = Stage::kUnflushed;
  bool stopped = false;  // no further entry can be applied
  Status failure;        // the snapshot is lost
};

SpoolReplay::SpoolReplay(io::Turns& turns, process::Host& host, io::Disk& disk, mvcc::Store& store,
                         Spool& spool)
    : turns_(turns),
      disk_(disk),
      store_(store),
      spool_(spool),
      worker_(host.MakeWorker(turns.loop(), "replay", process::Host::Urgency::kOneWaits)) {}

void SpoolReplay::Begin(Time now, Fetched fetched) {
  began_after_ = applied_ = fetched.applied;
  files_at_flush_ = SIZE_MAX;
  least_backlog_ = UINT64_MAX;
  gained_at_ = now;
  losing_ = false;
  staged_ = std::make_shared<Staged>();
  staged_->fetched = std::move(fetched);
}

template <typename F>
void SpoolReplay::Run(F work) {
  working_ = true;
  worker_->Run([staged = staged_.get(), work = std::move(work)] { work(*staged); },
               [this] {
                 working_ = false;
                 turns_.Now();
               });
}

std::optional<StatusOr<SpoolReplay::Fetched>> SpoolReplay::Step(Time now) {
  using enum Staged::Stage;
  if (!busy() || working_) return std::nullopt;
  replayed_ += staged_->fetched.applied - applied_;
  applied_ = staged_->fetched.applied;
  spool_.Consumed(applied_);
  CheckGain(now);
  if (staged_->stage == kClosed) {
    const std::shared_ptr<Staged> done = std::exchange(staged_, nullptr);
    if (!done->failure.ok()) return done->failure;
    COPPICE_LOG(kInfo, "replayed {} spooled entries", applied_ - began_after_);
    return std::move(done->fetched);
  }
  const std::size_t files = staged_->stopped ? 0 : spool_.files().size();
  // More arrives during a slow flush. Another round helps for as long as that gets less.
  if (staged_->stage == kFlushed &&
      (files <= kFilesLeftMax || files >= std::exchange(files_at_flush_, files))) {
    Run([this](Staged& staged) { staged.Close(store_); });
  } else if (files == 0) {
    Run([](Staged& staged) { staged.Flush(); });
  } else {
    std::vector<std::string> paths(std::min(files, kReplayFilesMax));
    for (std::size_t i = 0; i < paths.size(); ++i) paths[i] = spool_.files()[i].path;
    const Index last = spool_.files()[paths.size() - 1].last;
    Run([this, paths, last](Staged& staged) {
      staged.Replay(disk_, paths, store_);
      if (staged.fetched.applied < last) staged.stopped = true;  // such as by a truncated file
    });
  }
  return std::nullopt;
}

void SpoolReplay::CheckGain(Time now) {
  const std::uint64_t backlog = spool_.files().empty() ? 0 : spool_.files().back().last - applied_;
  if (backlog < least_backlog_ || staged_->stage != Staged::Stage::kUnflushed) {
    least_backlog_ = backlog;
    gained_at_ = now;
  }
  losing_ = now - gained_at_ >= kLosingAfter;
}

SnapshotProgress SpoolReplay::progress() const {
  SnapshotProgress progress{SnapshotProgress::Phase::kReplaying};
  progress.done = applied_ - began_after_;
  progress.total = (spool_.files().empty() ? applied_ : spool_.files().back().last) - began_after_;
  if (losing_) {
    progress.problem =
        "the cluster writes faster than this node applies: give it more CPU or a faster disk";
  }
  return progress;
}

Status RecoverSpool(io::Disk& disk, const process::StorePlace& place, mvcc::Store& store,
                    bool replay) {
  const std::string directory = place.spool_path();
  const Index before = state::AppliedMarkOf(store).applied;
  const auto names = disk.List(directory);
  if (replay && names.ok() && before == place.taken_at() && before != Index(0)) {
    state::Machine machine(store);
    Status status = machine.Load();
    for (const std::string& name : *names) {
      if (!status.ok()) break;
      status = ReplaySpoolFile(disk, fmt::format("{}/{}", directory, name), machine);
    }
    LogReplayStop(status);
  }
  RemoveSpool(disk, directory);
  RemoveSpool(disk, place.next_spool_path());
  const Index after = state::AppliedMarkOf(store).applied;
  if (after == before) return OkStatus();
  COPPICE_LOG(kInfo, "replayed {} spooled entries", after - before);
  return store.upkeep().Flush();
}

}  // namespace coppice::node
