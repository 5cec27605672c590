#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "client/ctl/history/recovery.h"
#include "client/ctl/history/replay.h"
#include "client/ctl/history/times.h"
#include "client/ctl/progress_bar.h"

namespace coppice::ctl {
namespace {

class UndoCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags_.Add(flags, &bare_prefix_); }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    Micros from = 0;
    Micros to = 0;
    const bool by_time = !arguments.empty() && ParseTimeRange(arguments[0], WallClock(), from, to);
    if (!by_time && (arguments.empty() || !ParseRevisions(arguments[0], first_, last_))) {
      return BadArgs(
          "undo takes one revision, such as 4711, or a range, such as 4711..4720 or 10m..now");
    }
    if (first_ == 1) return BadArgs("revision 1 is the empty store; changes start at revision 2");
    if (Outcome failed = flags_.Check()) return failed;
    if (Outcome failed = SelectKeys(arguments)) return failed;
    if (Outcome failed = by_time ? SelectRevisions(context.session, from, to) : Outcome())
      return failed;
    Recovery recovery(context, flags_);
    if (Outcome failed = recovery.reader().Refresh()) return failed;
    if (Outcome failed = recovery.reader().RequireReadable(last_)) return failed;
    if (Outcome failed = recovery.reader().RequireReadable(first_ - 1)) return failed;
    if (Outcome failed = FindKeys(recovery)) return failed;
    if (recovery.repairs().empty()) {
      return NothingChanged(by_time ? fmt::format("{}..{}", first_, last_) : arguments[0]);
    }
    if (Outcome failed = ReadOldValues(recovery)) return failed;
    if (Outcome failed = recovery.Check()) return failed;
    checked_through_ = last_;
    // The first replay has passed the distance check, and the cluster has moved little since.
    if (Outcome failed = SkipDeletedAgain(recovery, true)) return failed;
    Outcome outcome = recovery.Run([&] {
      // After a compaction the plan holds the only copy of the values, so this is no reason to
      // stop.
      if (const Outcome failed = SkipDeletedAgain(recovery, flags_.force)) {
        fmt::print(stderr, "Warning: cannot check for keys deleted again since the plan: {}\n",
                   failed->message);
      }
    });
    if (!outcome && recovery.Count(KeyRepair::State::kChanged) > 0) {
      fmt::print(
          "To reverse a key's later changes too, even those of an undo, extend the range:\n"
          "`undo {}..LAST`, where LAST is the newest revision in `history KEY`.\n"
          "A range covers every client's writes, so narrow it with --prefix and read the plan.\n",
          first_);
    }
    return outcome;
  }

 private:
  // A relative time moves on between the plan and a later run, so this names the revisions.
  Outcome SelectRevisions(Session& session, Micros from, Micros to) {
    if (from > to) return BadArgs("give the earlier time first, as in 10m..5m");
    if (Outcome failed = FindRevisionAt(session, from, first_)) return failed;
    if (Outcome failed = FindRevisionAt(session, to, last_)) return failed;
    if (++first_ > last_) {
      return Error(fmt::format("nothing was written from {} to {}", TimeText(from), TimeText(to)));
    }
    fmt::print(stderr, "From {} to {}, the revisions are {}..{}.\n", TimeText(from), TimeText(to),
               first_, last_);
    return {};
  }

  Outcome SelectKeys(const std::vector<std::string>& arguments) {
    if (arguments.size() == 1) return {};
    if (arguments.size() > 2 || !flags_.prefix.empty()) {
      return BadArgs("select keys in one way: KEY, KEY --prefix, or --prefix=PREFIX");
    }
    // An unset shell variable must not select all keys.
    if (arguments[1].empty()) return BadArgs("the key is empty; give one, or omit it");
    (bare_prefix_ ? flags_.prefix : flags_.key) = arguments[1];
    return {};
  }

  Failure NothingChanged(const std::string& revisions) const {
    if (flags_.key.empty()) {
      return Error(fmt::format("revision {} changed no key with the prefix {}", revisions,
                               ShownBytes(flags_.prefix, false)));
    }
    return Error(
        fmt::format("revision {} did not change the single key {}. For the keys that begin with "
                    "it, add --prefix",
                    revisions, ShownBytes(flags_.key, false)));
  }

  Outcome FindKeys(Recovery& recovery) const {
    std::map<std::string, Revision> expected;
    const ReplayOptions replay{
        .span = recovery.reader().span(), .first = first_, .last = last_, .force = flags_.force};
    Outcome failed = ReplayHistory(recovery.reader(), replay, [&](const mvccpb::Event& event) {
      const bool put = event.type() == mvccpb::Event::PUT;
      expected[event.kv().key()] = put ? event.kv().mod_revision() : 0;
      return true;
    });
    recovery.repairs().reserve(expected.size());
    while (!expected.empty()) {
      const auto node = expected.extract(expected.begin());
      recovery.repairs().push_back({.key = std::move(node.key()), .expected = node.mapped()});
    }
    return failed;
  }

  Outcome ReadOldValues(Recovery& recovery) const {
    std::vector<std::string_view> keys;
    keys.reserve(recovery.repairs().size());
    for (const KeyRepair& repair : recovery.repairs()) keys.emplace_back(repair.key);
    ProgressBar bar("Reading", ProgressUnit::kKeys);
    Outcome failed = recovery.reader().Lookup(
        keys, first_ - 1, [&](std::size_t index, const mvccpb::KeyValue* old) {
          bar.Update(index + 1, keys.size());
          return recovery.SetTarget(recovery.repairs()[index], old);
        });
    bar.Clear();
    return failed;
  }

  // No comparison can tell that an absent key was recreated and deleted again; only history can.
  Outcome SkipDeletedAgain(Recovery& recovery, bool force) {
    std::vector<KeyRepair>& repairs = recovery.repairs();
    const auto absent = [](const KeyRepair& r) { return r.pending() && r.expected == 0; };
    const auto low = std::find_if(repairs.begin(), repairs.end(), absent);
    if (low == repairs.end()) return {};
    const auto high = std::find_if(repairs.rbegin(), repairs.rend(), absent);
    if (Outcome failed = recovery.reader().Refresh()) return failed;
    const ReplayOptions replay{.span = {low->key, high->key + '\0'},
                               .first = checked_through_ + 1,
                               .last = recovery.reader().current(),
                               .skip_puts = true,
                               .force = force};
    checked_through_ = replay.last;
    return ReplayHistory(recovery.reader(), replay, [&](const mvccpb::Event& event) {
      const auto found = std::ranges::lower_bound(repairs, event.kv().key(), {}, &KeyRepair::key);
      if (found != repairs.end() && found->key == event.kv().key() && found->pending()) {
        found->state = KeyRepair::State::kChanged;
      }
      return true;
    });
  }

  RecoveryFlags flags_;
  bool bare_prefix_ = false;
  Revision first_ = 0;
  Revision last_ = 0;
  Revision checked_through_ = 0;  // by SkipDeletedAgain
};

}  // namespace

void AddUndoCommand(Commands& out) {
  AddCommand<UndoCommand>(
      out, {"undo", "<revision>[..<last revision>] | <time>..<time> [key]",
            "Reverses a revision's puts and deletes, except for keys that have changed since"});
}

}  // namespace coppice::ctl
