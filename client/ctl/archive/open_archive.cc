#include "client/ctl/archive/open_archive.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "client/ctl/history/times.h"
#include "client/ctl/text.h"
#include "common/archive/targets/open.h"
#include "common/mvcc/rocksdb/rocksdb_engine.h"

namespace coppice::ctl {
namespace {

constexpr int kArchiveAttempts = 7;  // with 6 s of pauses
constexpr std::size_t kArchiveReadsAhead = 7;
// An idle cluster's archive grows each minute. The rest allows for restarts and clock skew.
constexpr Micros kHistorySilenceMax = 10 * 60 * kSecond;

// Whether a chain of an unknown history that ends with `name` may have later writes than `end`.
bool MayFollow(const archive::Name& name, const archive::Name& end) {
  const Micros time = archive::StampedTimeOf(name);
  const Micros end_time = archive::StampedTimeOf(end);
  if (time == 0 || end_time == 0) return name.revision > end.revision;
  return name.revision != end.revision && time >= end_time;
}

std::string_view LearnerOf(const archive::Chain& chain) {
  return std::string_view(chain.end.chain).substr(0, chain.end.chain.find('/'));
}

// Whether `newer` has taken over from `old`. Two running clusters may share a target, so a later
// beginning is not enough: `old` must have been silent for long, or its learner must have moved on.
bool Supersedes(const archive::History& newer, const archive::History& old) {
  if (!newer.identified() || BeginOf(newer).through <= BeginOf(old).through) return false;
  const Micros end = EndOf(old).through;
  if (EndOf(newer).through - end > kHistorySilenceMax) return true;
  return BeginOf(newer).through > end &&
         std::ranges::find_first_of(newer.chains, old.chains, {}, LearnerOf, LearnerOf) !=
             newer.chains.end();
}

std::string HistoryLines(const std::vector<const archive::History*>& histories) {
  std::string lines;
  for (const archive::History* history : histories) {
    lines += fmt::format("\n  {}: {}", HistoryTitle(*history),
                         PeriodText(BeginOf(*history), EndOf(*history)));
  }
  return lines;
}

}  // namespace

void ArchiveFlags::Add(FlagSet& flags) {
  flags.Text("history", &history, "the archive's history with this ID, as `archive status` lists");
  flags.RequireSingleValue();
  target.ForEachS3Flag([&flags](const char* name, std::string& value, const char* help) {
    flags.Text(name, &value, help);
  });
}

Outcome OpenArchive::Open(const ArchiveFlags& flags) {
  const StatusOr<archive::Location> location = archive::Location::Resolve(flags.target);
  if (!location.ok()) return BadArgs(std::string(MessageOf(location.status())));
  if (const Status loaded = archive::LoadTargetLibraries(*location); !loaded.ok())
    return ErrorOf(loaded);
  target_ = archive::OpenTarget(*location, archive_disk_, kArchiveAttempts);
  StatusOr<std::vector<archive::History>> found = archive::ReadHistories(*target_);
  if (!found.ok()) return ErrorOf(found.status());
  histories_ = *std::move(found);
  if (histories_.empty()) {
    return Error(fmt::format("{} has no archive, or its first base is not complete",
                             EscapeControls(flags.target.url)));
  }
  for (const archive::History& history : histories_) {
    if (history.identified()) continue;
    const Status& why = history.chains.front().unreadable;
    if (histories_.size() == 1 && !archive::IsDamage(why)) return ErrorOf(why);
    for (const archive::Chain& chain : history.chains) {
      fmt::print(stderr, "Warning: the chain {} cannot be read: {}\n", chain.end.chain,
                 MessageOf(chain.unreadable));
    }
  }
  selected_ = !flags.history.empty();
  if (!selected_) return {};
  for (archive::History& history : std::exchange(histories_, {})) {
    (history.id == flags.history ? histories_ : unselected_).push_back(std::move(history));
  }
  if (!histories_.empty()) return {};
  return Error(fmt::format("the archive has no history {}: `archive status` lists them",
                           Quote(flags.history)));
}

Outcome OpenArchive::Choose(const std::function<bool(const archive::History&)>& fits,
                            const archive::History*& chosen) const {
  std::vector<const archive::History*> all;
  std::vector<const archive::History*> fitting;
  for (const archive::History& history : histories_) {
    all.push_back(&history);
    if (fits(history)) fitting.push_back(&history);
  }
  if (fitting.empty() && std::ranges::count_if(all, &archive::History::identified) <= 1) {
    fitting = all;
  }
  if (fitting.size() > 1) std::erase_if(fitting, std::not_fn(&archive::History::identified));
  if (fitting.empty())
    return Error(
        "that moment is outside these histories, or in a gap that `archive status` shows:" +
        HistoryLines(all));
  if (fitting.size() > 1) {
    return Error("several histories fit; choose one with --history=ID:" + HistoryLines(fitting));
  }
  chosen = fitting.front();
  return {};
}

Outcome OpenArchive::CheckLogsWithoutBase(std::vector<std::string>& lost,
                                          const archive::History* after) {
  const auto logs = archive::FindLogsWithoutBase(*target_);
  if (!logs.ok()) return ErrorOf(logs.status());
  for (const archive::BaselessLog& log : *logs) {
    const auto continued = std::ranges::find_if(
        histories_, [&log](const archive::History& history) { return log.Continues(history); });
    if (continued != histories_.end() || (!selected_ && log.Succeeds(histories_))) {
      const archive::History& last = continued != histories_.end() ? *continued : histories_.back();
      lost.push_back(fmt::format("{}. {}", MessageOf(log.Damage()), LastTimeText(EndOf(last))));
    } else if (after == nullptr || MayFollow(log.end, EndOf(*after))) {
      fmt::print(stderr,
                 "Warning: the log in {} up to {} has no base, so it cannot be restored. Its base "
                 "is unfinished or was deleted.\n",
                 archive::FolderOf(archive::Kind::kSegment, log.end.chain), EndText(log.end));
    }
  }
  return {};
}

Outcome OpenArchive::RequireNewest(const archive::History& history) const {
  const archive::Name end = EndOf(history);
  const auto successor =
      std::find_if(unselected_.rbegin(), unselected_.rend(),
                   [&history](const auto& other) { return Supersedes(other, history); });
  if (successor != unselected_.rend()) {
    const std::string moment = archive::StampedTimeOf(end) != 0
                                   ? "--as-of=" + TimeText(end.time)
                                   : fmt::format("--rev={}", end.revision);
    return Error(
        fmt::format("history {} has ended, and a newer one goes on. Use --history={} for that one, "
                    "or add {} for the last state of the old one",
                    history.id, successor->id, moment));
  }
  for (const archive::History& other : histories_) {
    if (other.identified() || &other == &history) continue;
    for (const archive::Chain& chain : other.chains) {
      if (!MayFollow(archive::Extend(chain.bases.back(), chain.end), end)) continue;
      return Error(fmt::format("cannot restore the last moment: {}. {}",
                               MessageOf(chain.unreadable), LastTimeText(end)));
    }
  }
  return {};
}

StatusOr<const archive::Workspace*> OpenArchive::MakeWorkspace() {
  COPPICE_ASSIGN_OR_RETURN(scratch_, ScratchDirectory::Create());
  const auto open = [](const std::string& path) { return mvcc::OpenRocksDb(path); };
  const auto show = [this](const archive::Name& next) {
    bar_.Note(
        next.kind == archive::Kind::kPart
            ? fmt::format("part {} of the base at revision {}", next.number + 1, next.revision)
            : fmt::format("the log up to revision {}", next.revision));
  };
  return &workspace_.emplace(archive::Workspace{*target_,
                                                {&scratch_disk_, open, mvcc::RemoveRocksDb},
                                                scratch_->path() + "/store",
                                                kArchiveReadsAhead,
                                                show});
}

Failure ErrorOf(const Status& status) {
  const bool full = absl::IsResourceExhausted(status) &&
                    MessageOf(status).find("/coppicectl-") != std::string_view::npos;
  return Error(fmt::format("{}{}", MessageOf(status), full ? ", or set TMPDIR to another" : ""));
}

std::string EndText(const archive::Name& name) {
  return fmt::format("{} (revision {})", TimeText(archive::EndTimeOf(name)), name.revision);
}

std::string PeriodText(const archive::Name& base, const archive::Name& last) {
  const auto [from, to] = archive::PeriodOf(base, last);
  return fmt::format("{} (revision {}) to {} (revision {})", TimeText(from), base.revision,
                     TimeText(to), last.revision);
}

std::string LastTimeText(const archive::Name& end) {
  if (archive::StampedTimeOf(end) != 0) {
    return "The last time before it that can be restored is " + EndText(end);
  }
  return fmt::format("The last revision before it that can be restored is {}, which has no stamp",
                     end.revision);
}

std::string HistoryTitle(const archive::History& history) {
  if (!history.identified()) return fmt::format("History {} of an unknown cluster", history.id);
  return fmt::format("History {} of cluster {:x}", history.id,
                     history.chains.front().newest.cluster_id);
}

}  // namespace coppice::ctl
