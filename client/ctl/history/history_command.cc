#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <utility>

#include "client/ctl/archive/archived_history.h"
#include "client/ctl/history/plan.h"
#include "client/ctl/history/replay.h"
#include "client/ctl/history/span_flags.h"
#include "client/ctl/history/summary.h"
#include "client/ctl/history/times.h"
#include "client/ctl/history/watch_batches.h"
#include "client/ctl/text.h"
#include "common/mvcc/stamps/stamp_row.h"

namespace coppice::ctl {
namespace {

constexpr Revision kFirstHistoryWindow = 50;
constexpr std::int64_t kHistoryLimitDefault = 20;
constexpr std::int64_t kLimitNotGiven = INT64_MIN;

void ExplainEmptyList(const KeySpan& span, const SummaryFilter& filter, const Options& options) {
  if (!filter.user.empty()) {
    fmt::print(stderr, "Writes have a user for --by only while authentication is on.\n");
  }
  if (!span.end.empty()) return;
  fmt::print(
      stderr,
      "Only the single key {} was searched. For the keys that begin with it, add --prefix.\n",
      ShownBytes(span.key, options.hex));
}

class HistoryCommand final : public Command {
 public:
  std::string variant() const override {
    return archive_.target.url.empty() ? name() : name() + " --archive";
  }
  void AddFlags(FlagSet& flags) override {
    span_.Add(flags);
    flags.Int("rev", &start_, "list from this revision on, instead of the newest");
    flags.Int("limit", &limit_, "list this many revisions (default 20)");
    flags.Int("keys", &filter_.keys, "show this many keys of each revision; 0: all (default 5)");
    flags.Int("min-deletes", &filter_.deletes_min,
              "only revisions that deleted at least this many keys");
    flags.Bool("force", &force_, "search all of etcd's history, even if that may stall it");
    flags.Bool("stamps", &filter_.stamps, "show when each revision was written, and by whom");
    AddTimeFlag(flags, "since", &since_, "list all revisions after this time");
    flags.Text("by", &filter_.user, "only revisions that this user wrote; needs the root role");
    flags.RequireSingleValue();
    flags.Bool("follow", &follow_, "keep listing new revisions as they are written");
    flags.Text("archive", &archive_.target.url, "read this archive instead of a cluster");
    flags.RequireSingleValue();
    archive_.Add(flags);
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (Outcome failed = CheckFlags()) return failed;
    KeySpan span;
    if (Outcome failed = span_.Build(arguments, span)) return failed;
    if (Outcome failed = RequireSimpleOrJson(context.options)) return failed;
    std::int64_t listed = 0;
    const TakeSummary print = [&](const RevisionSummary& found) {
      PrintRevision(found, context.options);
      return ++listed < limit_ && (!follow_ || std::fflush(stdout) == 0);
    };
    if (!archive_.target.url.empty()) {
      Outcome failed = ListArchived(archive_, {span, start_, since_time_}, filter_, print);
      if (!failed && listed == 0) ExplainEmptyList(span, filter_, context.options);
      return failed;
    }
    HistoryReader reader(context, std::move(span));
    if (Outcome failed = reader.Refresh()) return failed;
    if (StampsResponse none; filter_.stamps) {
      if (Outcome failed = AskServerForStamps(reader, filter_)({}, none)) return failed;
      if (none.authors_hidden()) {
        fmt::print(stderr,
                   "Authors are not shown: that needs the root role, or a listener without a "
                   "namespace if authentication is off.\n");
      }
    }
    if (start_ == 0 && since_.empty() && !follow_) return ListNewest(reader, context.options);
    Revision first = 0;
    if (Outcome failed = FindFirst(context.session, reader, first)) return failed;
    if (follow_) return Follow(reader.Patient(), first, print);
    Outcome failed = Summarize(reader, first, reader.current(), print);
    if (!failed && listed == 0) ExplainEmptyList(reader.span(), filter_, context.options);
    return failed;
  }

 private:
  Outcome CheckFlags() {
    if (limit_ == kLimitNotGiven) {
      limit_ = follow_ || !since_.empty() ? INT64_MAX : kHistoryLimitDefault;
    }
    if (limit_ < 1) return BadArgs("--limit must be positive");
    if (start_ < 0 || filter_.keys < 0 || filter_.deletes_min < 0) {
      return BadArgs("--rev, --keys and --min-deletes must not be negative");
    }
    if (start_ != 0 && !since_.empty()) return BadArgs("give either --rev or --since");
    const bool archived = !archive_.target.url.empty();
    if (archived && (follow_ || (start_ == 0 && since_.empty()))) {
      return BadArgs("--archive needs --since or --rev, and cannot --follow");
    }
    if (!archived && !archive_.history.empty()) return BadArgs("--history needs --archive");
    if (filter_.user.size() > mvcc::kStampUserBytesMax) {
      fmt::print(stderr, "Warning: --by compares only the first {} bytes, which a stamp keeps.\n",
                 mvcc::kStampUserBytesMax);
    }
    filter_.stamps =
        filter_.stamps || archived || follow_ || !since_.empty() || !filter_.user.empty();
    return since_.empty() ? Outcome() : ReadTime(since_, since_time_);
  }

  Outcome FindFirst(Session& session, HistoryReader& reader, Revision& first) const {
    if (!since_.empty()) {
      Revision before = 0;
      if (Outcome failed = FindRevisionAt(session, since_time_, before, /*lower_bound=*/true)) {
        return failed;
      }
      first = before + 1;
      if (Outcome failed = reader.Refresh()) return failed;
      Revision oldest = 0;
      if (Outcome failed = reader.OldestFrom(std::max<Revision>(before - 1, 1), oldest))
        return failed;
      if (oldest > 1 && oldest >= before)
        fmt::print(stderr, "Revisions up to {} are compacted.\n", oldest);
      return {};
    }
    first = start_ == 0 ? reader.current() + 1 : std::max<Revision>(start_, 2);
    // A trail is resumed at the revision after its last line. If that is compacted, only the
    // server can tell whether the span has changed since.
    if (follow_ && first <= reader.current() + 1) return {};
    if (Outcome failed = reader.RequireReadable(start_)) return failed;
    // A compaction may have removed the deletions of its own revision.
    return reader.RequireReadable(first - 1);
  }

  // Ends only at --limit, or when something is lost or refused. The error names the first revision
  // that the trail may lack.
  Outcome Follow(HistoryReader reader, Revision next, const TakeSummary& take) const {
    bool more = true;
    const TakeSummary counted = [&](const RevisionSummary& found) {
      next = found.revision + 1;
      return more = take(found);
    };
    Outcome failed;
    while (!failed && more) {
      failed = WatchTrail(reader, next, counted, more);
      if (failed || !more) break;
      // The replay takes over for a revision that is too large for a watch.
      failed = reader.Refresh();
      if (!failed) failed = Summarize(reader, next, reader.current(), counted);
      if (!failed) next = std::max(next, reader.current() + 1);
    }
    if (failed) {
      failed->message = fmt::format("the trail ends before revision {}: {}", next, failed->message);
    }
    return failed;
  }

  // Advances `next`. Succeeds when `more` is false, or at a revision that is too large for a watch.
  Outcome WatchTrail(HistoryReader& reader, Revision& next, const TakeSummary& take,
                     const bool& more) const {
    etcdserverpb::WatchCreateRequest create;
    create.set_key(reader.span().key);
    create.set_range_end(reader.span().end);
    create.set_start_revision(next);
    // The replay reads the state before `next`, which must therefore keep ahead of compactions.
    create.set_progress_notify(true);
    const auto watcher = reader.client().Watch(create, HistoryReader::Linearizable());
    Summarizer summarizer(AskServerForStamps(reader, filter_), filter_, take);
    WatchBatches batches(*watcher);
    for (auto batch = batches.Take(); !batch.empty(); batch = batches.Take()) {
      for (const etcdserverpb::WatchResponse& response : batch) {
        for (const mvccpb::Event& event : response.events()) summarizer.Add(event);
      }
      if (Outcome failed = summarizer.Flush(); failed || !more) return failed;
      const etcdserverpb::WatchResponse& last = batch.back();
      const Revision seen = last.events().empty() ? last.header().revision()
                                                  : last.events().rbegin()->kv().mod_revision();
      next = std::max(next, seen + 1);
    }
    const etcdserverpb::WatchResponse& response = batches.end();
    if (!response.canceled()) return reader.Report(*watcher);
    // An oversized or damaged revision also comes with a compaction revision.
    const std::string reason = CancelReason(response);
    if (reason.find("exceed the memory limit") != std::string::npos) return {};
    if (response.compact_revision() != 0 && reason.find("damaged") == std::string::npos) {
      return Error(fmt::format(
          "it has been compacted, and changes through revision {} may be missing; an archive may "
          "still have them. To go on without them, use --rev={}",
          response.compact_revision() - 1, response.compact_revision()));
    }
    if (client::AuthErrorOfWatch(response.cancel_reason())) return reader.Report(*watcher);
    return Error(EscapeControls(reason));
  }

  // A watch only runs forwards, so this tries ever longer windows back from the present.
  Outcome ListNewest(HistoryReader& reader, const Options& options) const {
    const Revision reach = reader.is_coppice() || force_
                               ? 1
                               : std::max<Revision>(reader.current() - kEtcdReplayMax, 1);
    Revision oldest = 0;
    if (Outcome failed = reader.OldestFrom(reach, oldest)) return failed;
    std::deque<RevisionSummary> newest;
    Outcome failed;
    for (Revision last = reader.current(); last > oldest && std::ssize(newest) < limit_;) {
      const Revision window = kFirstHistoryWindow + 4 * (reader.current() - last);
      const Revision first = std::max(last - window, oldest) + 1;
      std::deque<RevisionSummary> older;
      failed = Summarize(reader, first, last, [&](const RevisionSummary& found) {
        older.push_back(found);
        if (std::ssize(older) + std::ssize(newest) > limit_) older.pop_front();
        return true;
      });
      if (failed) break;
      newest.insert(newest.begin(), older.begin(), older.end());
      last = first - 1;
    }
    for (const RevisionSummary& found : newest) PrintRevision(found, options);
    if (failed || std::ssize(newest) == limit_) return failed;
    std::fflush(stdout);
    if (newest.empty()) {
      fmt::print(stderr, "No matching revision was found.\n");
      ExplainEmptyList(reader.span(), filter_, options);
    }
    if (oldest > 1) {
      fmt::print(stderr, "Revisions up to {} {}.\n", oldest,
                 oldest > reach ? "are compacted"
                                : "were not searched, which may stall etcd and needs --force");
    }
    return {};
  }

  // Calls `take` for each matching revision, until it returns false.
  Outcome Summarize(HistoryReader& reader, Revision first, Revision last,
                    const TakeSummary& take) const {
    Summarizer summarizer(AskServerForStamps(reader, filter_), filter_, take);
    const ReplayOptions replay{
        .span = reader.span(), .first = first, .last = last, .force = force_};
    Outcome failed = ReplayHistory(
        reader, replay, [&](const mvccpb::Event& event) { return summarizer.Add(event); });
    return failed ? failed : summarizer.Flush();
  }

  SpanFlags span_;
  ArchiveFlags archive_;
  SummaryFilter filter_;
  std::int64_t start_ = 0;
  std::int64_t limit_ = kLimitNotGiven;
  std::string since_;
  Micros since_time_ = 0;
  bool follow_ = false;
  bool force_ = false;
};

}  // namespace

void AddHistoryCommand(Commands& out) {
  AddCommand<HistoryCommand>(out, {"history", "[key] [range_end]",
                                   "Lists recent revisions, and what each put or deleted"});
}

}  // namespace coppice::ctl
