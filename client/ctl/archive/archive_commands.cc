#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdio>
#include <nlohmann/json.hpp>
#include <set>

#include "client/ctl/archive/open_archive.h"
#include "client/ctl/backup_output.h"
#include "client/ctl/command.h"
#include "client/ctl/history/span_flags.h"
#include "client/ctl/history/times.h"
#include "client/ctl/input_text.h"
#include "client/ctl/offline/stopped_node.h"
#include "client/ctl/text.h"
#include "common/archive/restore.h"

namespace coppice::ctl {
namespace {

Failure Damage(std::string verdict, const std::vector<std::string>& causes) {
  for (const std::string& cause : causes) verdict += ": " + cause;
  return Error(verdict);
}

// ArchiveCommand is a command whose first argument is an archive's URL.
class ArchiveCommand : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags_.Add(flags); }

 protected:
  Outcome Open(const std::vector<std::string>& arguments, std::size_t wanted = 1) {
    if (arguments.size() != wanted) return BadArgs(fmt::format("{} expects {}", name(), usage()));
    flags_.target.url = arguments.front();
    for (const std::string& argument : arguments) WarnOfStrayCharacters("an argument", argument);
    return archive_.Open(flags_);
  }
  OpenArchive& archive() { return archive_; }

 private:
  ArchiveFlags flags_;
  OpenArchive archive_;
};

class ArchiveStatusCommand final : public ArchiveCommand {
 public:
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (Outcome failed = RequireSimpleOrJson(context.options)) return failed;
    if (Outcome failed = Open(arguments)) return failed;
    std::vector<std::string> lost;
    if (Outcome failed = archive().CheckLogsWithoutBase(lost)) return failed;
    bool whole = true;
    for (const archive::History& history : archive().histories()) {
      const auto coverage = archive::ReadCoverage(archive().target(), history);
      if (!coverage.ok()) return ErrorOf(coverage.status());
      (context.options.write_out == "json" ? PrintJson : PrintText)(history, *coverage);
      whole = whole && coverage->missing.empty();
    }
    return whole && lost.empty() ? Outcome() : Damage("objects are missing", lost);
  }

 private:
  static std::set<std::string> LearnersOf(const archive::History& history) {
    std::set<std::string> learners;
    for (const archive::Chain& chain : history.chains) {
      learners.insert(chain.end.chain.substr(0, chain.end.chain.find('/')));
    }
    return learners;
  }

  static void PrintText(const archive::History& history, const archive::Coverage& coverage) {
    fmt::print("{}, archived by {}\n", HistoryTitle(history), fmt::join(LearnersOf(history), ", "));
    for (const archive::Stretch& stretch : coverage.stretches) {
      if (&stretch != coverage.stretches.data()) {
        fmt::print("  gap{}{}\n", stretch.why_after_gap.empty() ? "" : ": ",
                   EscapeControls(stretch.why_after_gap));
      }
      fmt::print("  {}\n", PeriodText(stretch.first, stretch.last));
    }
    for (const Status& missing : coverage.missing) fmt::print("  {}\n", MessageOf(missing));
  }

  static void PrintJson(const archive::History& history, const archive::Coverage& coverage) {
    using Json = nlohmann::ordered_json;
    Json out = {{"history", history.id},
                {"cluster_id", history.chains.front().newest.cluster_id},
                {"learners", LearnersOf(history)},
                {"restorable", Json::array()},
                {"missing", Json::array()}};
    for (const archive::Stretch& stretch : coverage.stretches) {
      const auto [from, to] = archive::PeriodOf(stretch.first, stretch.last);
      Json item = {{"from", TimeText(from)},
                   {"from_revision", stretch.first.revision},
                   {"to", TimeText(to)},
                   {"to_revision", stretch.last.revision}};
      if (!stretch.why_after_gap.empty()) item["gap_before"] = stretch.why_after_gap;
      out["restorable"].push_back(item);
    }
    for (const Status& missing : coverage.missing) out["missing"].push_back(MessageOf(missing));
    fmt::print("{}\n", out.dump(-1, ' ', false, Json::error_handler_t::replace));
  }
};

class ArchiveExportCommand final : public ArchiveCommand {
 public:
  void AddFlags(FlagSet& flags) override {
    AddTimeFlag(flags, "as-of", &as_of_, "the state at this time");
    flags.Int("rev", &goal_.revision, "the state right after this revision");
    flags.Bool("stdout", &to_stdout_, "write the backup to standard output instead of a file");
    ArchiveCommand::AddFlags(flags);
  }

  Outcome Run(Context& /*context*/, const std::vector<std::string>& arguments) override {
    if (Outcome failed = CheckFlags(arguments)) return failed;
    if (Outcome failed = Open(arguments, to_stdout_ ? 1 : 2)) return failed;
    const archive::History* history = nullptr;
    const bool wants_last = goal_.time == 0 && goal_.revision == 0;
    const auto fits = [&](const archive::History& each) {
      return wants_last || archive::Spans(each, goal_);
    };
    if (Outcome failed = archive().Choose(fits, history)) return failed;
    if (Outcome failed = wants_last ? RequireLast(*history) : Outcome()) return failed;
    // The file is created first, so that a wrong path fails before the replay.
    const std::string path = to_stdout_ ? "standard output" : arguments.back();
    const Status saved =
        SaveBackup(path, to_stdout_, [&](const BackupSink& add) { return Export(*history, add); });
    archive().ClearProgress();
    if (!saved.ok()) return ErrorOf(saved);
    if (!to_stdout_) fmt::print("Snapshot saved at {}\n", path);
    fmt::print(to_stdout_ ? stderr : stdout, "{}\n", result_);
    return {};
  }

 private:
  Outcome CheckFlags(const std::vector<std::string>& arguments) {
    if (goal_.revision < 0) return BadArgs("--rev must not be negative");
    if (goal_.revision != 0 && !as_of_.empty()) return BadArgs("give either --rev or --as-of");
    if (to_stdout_ && arguments.size() > 1) return BadArgs("give either a filename or --stdout");
    if (Outcome failed = to_stdout_ ? RequireRedirectedStdout() : Outcome()) return failed;
    return as_of_.empty() ? Outcome() : ReadTime(as_of_, goal_.time);
  }

  // An older state must not pass for the last one.
  Outcome RequireLast(const archive::History& history) {
    std::vector<std::string> lost;
    if (Outcome failed = archive().CheckLogsWithoutBase(lost, &history)) return failed;
    if (!lost.empty()) return Damage("cannot restore the last moment", lost);
    return archive().RequireNewest(history);
  }

  Status Export(const archive::History& history, const BackupSink& add) {
    COPPICE_ASSIGN_OR_RETURN(const archive::Workspace* const workspace, archive().MakeWorkspace());
    const StatusOr<archive::Restoration> restored = archive::Restore(*workspace, history, goal_);
    archive().ClearProgress();
    if (!restored.ok()) return Annotate(restored.status(), "cannot restore " + GoalText());
    if (restored->replay == nullptr) return WhyNot(history, *restored);
    for (const auto* errors : {&restored->damage, &restored->unreadable}) {
      for (const Status& error : *errors) {
        fmt::print(stderr, "Warning: {}; another copy was used\n", MessageOf(error));
      }
    }
    mvcc::Store& store = restored->replay->store();
    COPPICE_ASSIGN_OR_RETURN(const StoppedNode node,
                             StoppedNode::OfRows(store.engine()->TakeSnapshot()));
    for (const std::string& text : node.warnings()) fmt::print(stderr, "Warning: {}\n", text);
    COPPICE_ASSIGN_OR_RETURN(const mvcc::Stamp last, restored->replay->LastStamp());
    result_ =
        fmt::format("Revision {} of history {}", restored->replay->mark().revision, history.id);
    if (last.time != 0) result_ += ", written at " + TimeText(last.time);
    return node.WriteBackup(add);
  }

  std::string GoalText() const {
    if (goal_.time != 0) return TimeText(goal_.time);
    return goal_.revision != 0 ? fmt::format("revision {}", goal_.revision) : "the last moment";
  }

  Status WhyNot(const archive::History& history, const archive::Restoration& restored) const {
    std::string text = "cannot restore " + GoalText();
    for (const Status& damage : restored.damage) text += fmt::format(": {}", MessageOf(damage));
    if (restored.damage.empty() && !restored.furthest) {
      text += ": the archive begins at " + EndText(BeginOf(history));
    } else if (restored.furthest) {
      if (restored.damage.empty()) text += ": the archive ends, or has a gap, before it";
      text += ". " + LastTimeText(*restored.furthest);
      if (restored.damage.empty()) text += "; without --as-of and --rev, you get the last state";
    } else {
      text += ". No earlier time can be restored";
    }
    return MakeStatus(StatusCode::kDataLoss, text);
  }

  archive::Goal goal_;
  std::string as_of_;
  bool to_stdout_ = false;
  std::string result_;
};

class ArchiveVerifyCommand final : public ArchiveCommand {
 public:
  Outcome Run(Context& /*context*/, const std::vector<std::string>& arguments) override {
    if (Outcome failed = Open(arguments)) return failed;
    std::vector<std::string> lost;
    if (Outcome failed = archive().CheckLogsWithoutBase(lost)) return failed;
    const StatusOr<const archive::Workspace*> workspace = archive().MakeWorkspace();
    if (!workspace.ok()) return ErrorOf(workspace.status());
    bool damaged = !lost.empty();
    Status unverified;
    for (const archive::History& history : archive().histories()) {
      archive::Verification found;
      Status failed;
      for (const archive::Chain& chain : history.chains) {
        failed.Update(archive::Verify(**workspace, chain, found));
        archive().ClearProgress();
      }
      const char* verdict = failed.ok() && lost.empty() ? "intact" : "incomplete";
      if (!found.damage.empty()) verdict = "damaged";
      fmt::print("{}: {}; bases: {}, segments: {}, store hashes: {}\n", HistoryTitle(history),
                 verdict, found.bases, found.segments, found.hashes);
      for (const Status& damage : found.damage) fmt::print("  {}\n", MessageOf(damage));
      damaged = damaged || !found.damage.empty();
      unverified.Update(failed);
    }
    if (damaged) return Damage("the archive is damaged", lost);
    return unverified.ok() ? Outcome() : ErrorOf(Annotate(unverified, "cannot verify all of it"));
  }
};

}  // namespace

void AddArchiveCommands(Commands& out) {
  AddCommand<ArchiveStatusCommand>(
      out,
      {"archive status", "<url>", "Lists the times that an archive can restore, and its gaps"});
  AddCommand<ArchiveExportCommand>(
      out, {"archive export", "<url> <filename>",
            "Saves a backup of a moment in an archive; by default, of its last"});
  AddCommand<ArchiveVerifyCommand>(
      out, {"archive verify", "<url>",
            "Replays a whole archive, and compares it with the hashes that it records"});
}

}  // namespace coppice::ctl
