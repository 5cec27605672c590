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

std::string HistoryLines(const std::vector<const archive::History*>& histories) {
  std::string lines;
  for (const archive::History* history : histories) {
    lines += fmt::format("\n  {}: {} to {}", HistoryTitle(*history),
                         EndText(history->chains.front().bases.front()), EndText(EndOf(*history)));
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
  target_ = archive::OpenTarget(*location, archive_disk_, kArchiveAttempts);
  StatusOr<std::vector<archive::History>> found = archive::ReadHistories(*target_);
  if (!found.ok()) return ErrorOf(found.status());
  histories_ = *std::move(found);
  if (histories_.empty()) {
    return Error(fmt::format("{} has no archive, or its first base is not complete",
                             EscapeControls(flags.target.url)));
  }
  if (flags.history.empty()) return {};
  std::erase_if(histories_, [&flags](const auto& history) { return history.id != flags.history; });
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
    if (histories_.size() == 1 || fits(history)) fitting.push_back(&history);
  }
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

Outcome OpenArchive::WarnOfLogsWithoutBase(Micros after) {
  const StatusOr<std::vector<archive::Name>> ends = archive::FindLogsWithoutBase(*target_);
  if (!ends.ok()) return ErrorOf(ends.status());
  for (const archive::Name& end : *ends) {
    if (after != 0 && archive::EndTimeOf(end) <= after) continue;
    fmt::print(stderr,
               "Warning: the log in {} up to {} has no base, so it cannot be restored. Its base "
               "is unfinished or was deleted.\n",
               archive::FolderOf(archive::Kind::kSegment, end.chain), EndText(end));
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

const archive::Name& EndOf(const archive::History& history) {
  const auto end_time = [](const archive::Chain& chain) { return archive::EndTimeOf(chain.end); };
  return std::ranges::max_element(history.chains, {}, end_time)->end;
}

Failure ErrorOf(const Status& status) {
  const bool full = absl::IsResourceExhausted(status) &&
                    MessageOf(status).find("/coppicectl-") != std::string_view::npos;
  return Error(fmt::format("{}{}", MessageOf(status), full ? ", or set TMPDIR to another" : ""));
}

std::string EndText(const archive::Name& name) {
  return fmt::format("{} (revision {})", TimeText(archive::EndTimeOf(name)), name.revision);
}

std::string HistoryTitle(const archive::History& history) {
  return fmt::format("History {} of cluster {:x}", history.id,
                     history.chains.front().newest.cluster_id);
}

}  // namespace coppice::ctl
