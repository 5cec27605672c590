#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "client/ctl/history/plan.h"
#include "client/ctl/history/replay.h"
#include "client/ctl/history/span_flags.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

constexpr Revision kFirstHistoryWindow = 50;
constexpr std::size_t kValuePreviewBytes = 48;

struct RevisionSummary {
  struct Change {
    std::string key;
    bool put = false;
    std::string preview;
    std::size_t value_bytes = 0;
  };
  Revision revision = 0;
  std::size_t puts = 0;
  std::size_t deletes = 0;
  std::vector<Change> changes{};  // the first few
};

void PrintRevisionJson(const RevisionSummary& summary) {
  nlohmann::ordered_json out;
  out["revision"] = summary.revision;
  out["puts"] = summary.puts;
  out["deletes"] = summary.deletes;
  for (const RevisionSummary::Change& change : summary.changes) {
    out["changes"].push_back({{"type", change.put ? "PUT" : "DELETE"},
                              {"key", Base64(change.key)},
                              {"value_bytes", change.value_bytes}});
  }
  fmt::print("{}\n", out.dump());
}

void PrintRevision(const RevisionSummary& summary, const Options& options) {
  if (options.write_out == "json") return PrintRevisionJson(summary);
  fmt::print("Revision {}: {} put, {} deleted\n", summary.revision, summary.puts, summary.deletes);
  for (const RevisionSummary::Change& change : summary.changes) {
    fmt::print("  {:<7}{}", change.put ? "put" : "delete", ShownBytes(change.key, options.hex));
    if (change.put) fmt::print(" {}", ShownBytes(change.preview, options.hex));
    if (change.value_bytes > change.preview.size()) {
      fmt::print("... ({})", HumanBytes(change.value_bytes));
    }
    fmt::print("\n");
  }
  const std::size_t more = summary.puts + summary.deletes - summary.changes.size();
  if (more > 0) fmt::print("  ... and {} more\n", more);
}

void HintAtPrefix(const KeySpan& span, const Options& options) {
  if (!span.end.empty()) return;
  fmt::print(
      stderr,
      "Only the single key {} was searched. For the keys that begin with it, add --prefix.\n",
      ShownBytes(span.key, options.hex));
}

class HistoryCommand final : public Command {
 public:
  std::string name() const override { return "history"; }
  std::string usage() const override { return "[key] [range_end]"; }
  std::string summary() const override {
    return "Lists recent revisions, and what each put or deleted";
  }
  void AddFlags(FlagSet& flags) override {
    span_.Add(flags);
    flags.Int("rev", &start_, "list from this revision on, instead of the newest");
    flags.Int("limit", &limit_, "list this many revisions (default 20)");
    flags.Int("keys", &keys_, "show this many keys of each revision; 0: all (default 5)");
    flags.Int("min-deletes", &deletes_min_, "only revisions that deleted at least this many keys");
    flags.Bool("force", &force_, "search all of etcd's history, even if that may stall it");
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (limit_ < 1) return BadArgs("--limit must be positive");
    if (start_ < 0 || keys_ < 0 || deletes_min_ < 0) {
      return BadArgs("--rev, --keys and --min-deletes must not be negative");
    }
    KeySpan span;
    if (Outcome failed = span_.Build(arguments, span)) return failed;
    if (Outcome failed = RequireSimpleOrJson(context.options)) return failed;
    HistoryReader reader(context, std::move(span));
    if (Outcome failed = reader.Refresh()) return failed;
    if (start_ == 0) return ListNewest(reader, context.options);
    if (Outcome failed = reader.RequireReadable(start_)) return failed;
    // A compaction may have removed the deletions of its own revision.
    const Revision first = std::max<Revision>(start_, 2);
    if (Outcome failed = reader.RequireReadable(first - 1)) return failed;
    std::int64_t listed = 0;
    Outcome failed = Summarize(reader, first, reader.current(), [&](const RevisionSummary& found) {
      PrintRevision(found, context.options);
      return ++listed < limit_;
    });
    if (!failed && listed == 0) HintAtPrefix(reader.span(), context.options);
    return failed;
  }

 private:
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
      HintAtPrefix(reader.span(), options);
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
                    const std::function<bool(const RevisionSummary&)>& take) const {
    RevisionSummary open;
    const auto finish = [&] {
      const RevisionSummary whole = std::exchange(open, {});
      return whole.revision == 0 || std::cmp_less(whole.deletes, deletes_min_) || take(whole);
    };
    const ReplayOptions replay{
        .span = reader.span(), .first = first, .last = last, .force = force_};
    Outcome failed = ReplayHistory(reader, replay, [&](const mvccpb::Event& event) {
      const mvccpb::KeyValue& pair = event.kv();
      if (pair.mod_revision() != open.revision && !finish()) return false;
      open.revision = pair.mod_revision();
      const bool put = event.type() == mvccpb::Event::PUT;
      ++(put ? open.puts : open.deletes);
      if (keys_ == 0 || std::ssize(open.changes) < keys_) {
        open.changes.push_back(
            {pair.key(), put, pair.value().substr(0, kValuePreviewBytes), pair.value().size()});
      }
      return true;
    });
    if (!failed) finish();
    return failed;
  }

  SpanFlags span_;
  std::int64_t start_ = 0;
  std::int64_t limit_ = 20;
  std::int64_t keys_ = 5;
  std::int64_t deletes_min_ = 0;
  bool force_ = false;
};

}  // namespace

void AddHistoryCommand(Commands& out) {
  out.push_back(std::make_unique<HistoryCommand>());
}

}  // namespace coppice::ctl
