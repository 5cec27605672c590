#include "common/archive/catalog.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "common/base/mutant.h"

namespace coppice::archive {
namespace {

constexpr std::size_t kEndsTried = 4;  // segments, for a chain's newest header

// Reads the first header that it can. Each error other than damage may have taken seconds.
Status ReadAnyHeader(Target& target, std::span<const Name> names, Header& header) {
  Status failed;
  for (const Name& name : names) {
    StatusOr<Object> object = ReadObject(target, name);
    if (object.ok()) header = std::move(object->header);
    if (!IsDamage(object.status())) return object.status();
    failed = object.status();
  }
  return failed;
}

Status ListLogFrom(Target& target, const Name& base, const Target::Visit& visit) {
  return target.List(FolderOf(Kind::kSegment, base.chain),
                     NameBefore(Kind::kSegment, base.chain, base.last), visit);
}

// Finds the chain's first stamp, its end, and the newest header that can be read.
Status ReadEnds(Target& target, Chain& chain) {
  chain.first_stamp = StampedTimeOf(chain.bases.front());
  if (chain.first_stamp == 0) {
    COPPICE_RETURN_IF_ERROR(ListLogFrom(target, chain.bases.front(), [&chain](const Name& name) {
      chain.first_stamp = name.time;
      return name.time == 0;
    }));
  }
  std::vector<Name> segments;  // newest first
  COPPICE_RETURN_IF_ERROR(ListLogFrom(target, chain.bases.back(), [&segments](const Name& name) {
    if (segments.size() == kEndsTried) segments.pop_back();
    segments.insert(segments.begin(), name);
    return true;
  }));
  chain.end = segments.empty() ? chain.bases.back() : segments.front();
  if (!segments.empty() && ReadAnyHeader(target, segments, chain.newest).ok()) return OkStatus();
  const std::vector<Name> bases(chain.bases.rbegin(), chain.bases.rend());
  chain.unreadable = ReadAnyHeader(target, bases, chain.newest);
  return OkStatus();
}

// Chains that are too many elections apart to be compared count as different histories.
bool AreOneHistory(const Header& a, const Header& b) {
  if (COPPICE_MUTANT(kArchiveByClusterId)) return a.cluster_id == b.cluster_id;
  return !Contradict(a, b) && !replica::IsUnverifiable(a.lineage, b.lineage) &&
         !replica::IsUnverifiable(b.lineage, a.lineage);
}

// A history is named after its first term that no earlier one has, or else after its first chain.
std::string HistoryId(const History& history, std::span<const History> earlier) {
  const auto is_shared = [earlier](const replica::TermStart& term) {
    return std::ranges::any_of(earlier, [&term](const History& other) {
      return std::ranges::any_of(other.chains, [&term](const Chain& chain) {
        return std::ranges::count(*chain.newest.lineage.terms, term.id, &replica::TermStart::id) >
               0;
      });
    });
  };
  const Chain& first = history.chains.front();
  const replica::TermStarts& terms = *first.newest.lineage.terms;
  const auto own = std::ranges::find_if_not(terms, is_shared);
  return own != terms.end() ? fmt::format("{:016x}", own->id)
                            : first.end.chain.substr(first.end.chain.find('/') + 1);
}

// The segment after a hole knows the name of the one before it.
Status HoleBefore(Target& target, const Name& after, Index reached) {
  const StatusOr<Object> object = ReadObject(target, after);
  const std::optional<Name> missing = Name::Parse(object.ok() ? object->header.previous : "");
  const std::string entries =
      fmt::format("no object has log entries {} to {}", reached.value() + 1, after.number - 1);
  if (missing) return Damaged(*missing, "it is missing, and " + entries);
  return Damaged(after, "before it, " + entries);
}

// Returns for each base of the chain the number of its first missing part, or how many it has.
StatusOr<std::vector<std::uint64_t>> CountParts(Target& target, const Chain& chain) {
  std::vector<std::vector<std::uint64_t>> parts(chain.bases.size());
  const auto add = [&](const Name& part) {
    auto base = std::ranges::lower_bound(chain.bases, part.last, {}, &Name::last);
    for (; base != chain.bases.end() && base->last == part.last; ++base) {
      if (part != base->Part(part.number)) continue;
      parts[static_cast<std::size_t>(base - chain.bases.begin())].push_back(part.number);
    }
    return true;
  };
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kPart, chain.end.chain), "", add));
  std::vector<std::uint64_t> counts;
  for (std::vector<std::uint64_t>& numbers : parts) {
    std::ranges::sort(numbers);
    std::uint64_t& next = counts.emplace_back();
    while (next < numbers.size() && numbers[next] == next) ++next;
  }
  return counts;
}

// ChainWalk finds the stretches of one chain, in one pass over its names.
class ChainWalk {
 public:
  ChainWalk(Target& target, Coverage& coverage) : target_(target), coverage_(coverage) {}

  Status Run(const Chain& chain) {
    COPPICE_ASSIGN_OR_RETURN(const std::vector<std::uint64_t> parts, CountParts(target_, chain));
    std::size_t next = 0;
    COPPICE_RETURN_IF_ERROR(ListLogFrom(target_, chain.bases.front(), [&](const Name& segment) {
      Follow(segment);
      for (; next < parts.size() && chain.bases[next].last <= segment.last; ++next) {
        Begin(chain.bases[next], parts[next]);
        Follow(segment);
      }
      return true;
    }));
    for (; next < parts.size(); ++next) Begin(chain.bases[next], parts[next]);
    for (const Loss& loss : losses_) {
      COPPICE_ASSIGN_OR_RETURN(const bool pruned, IsPruned(target_, loss.base));
      if (pruned) continue;
      coverage_.missing.push_back(loss.name.kind == Kind::kPart
                                      ? Damaged(loss.name, "it is missing")
                                      : HoleBefore(target_, loss.name, loss.reached));
    }
    return OkStatus();
  }

 private:
  struct Loss {
    Name base;  // that needs what is missing
    Name name;  // a missing part, or the segment after a hole
    Index reached{};
  };

  void Begin(const Name& base, std::uint64_t parts) {
    if (parts < base.number) return losses_.push_back({base, base.Part(parts)});
    if (!base_ || coverage_.stretches.back().last.last < base.last) {
      coverage_.stretches.push_back({base, base});
    }
    base_ = base;
  }

  void Follow(const Name& segment) {
    if (!base_) return;
    Name& end = coverage_.stretches.back().last;
    if (Index(segment.number) <= end.last + 1) {
      end = Extend(end, segment);
      return;
    }
    losses_.push_back({*base_, segment, end.last});
    base_.reset();
  }

  Target& target_;
  Coverage& coverage_;
  std::optional<Name> base_;  // the newest of the last stretch, while that goes on
  std::vector<Loss> losses_;
};

StatusOr<std::set<std::string>> ChainsWithBase(Target& target) {
  std::set<std::string> chains;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kBase, ""), "", [&chains](const Name& base) {
    chains.insert(base.chain);
    return true;
  }));
  return chains;
}

// Entries without a stamp or a revision, such as an election's, leave no time out.
bool Adjoin(const Name& end, const Name& base) {
  return base.last <= end.last ||
         (base.revision == end.revision && end.time != 0 && StampedTimeOf(base) == end.time);
}

}  // namespace

StatusOr<std::vector<History>> ReadHistories(Target& target, std::string_view learner) {
  std::vector<Chain> chains;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kBase, learner), "", [&](const Name& base) {
    if (chains.empty() || chains.back().end.chain != base.chain) chains.push_back({{}, base});
    chains.back().bases.push_back(base);
    return true;
  }));
  std::ranges::stable_sort(chains, {}, [](const Chain& chain) { return chain.bases[0].through; });
  std::vector<History> histories;
  for (Chain& chain : chains) {
    COPPICE_RETURN_IF_ERROR(ReadEnds(target, chain));
    if (IsDamage(chain.unreadable)) {
      COPPICE_ASSIGN_OR_RETURN(const bool pruned, IsPruned(target, chain.bases.back()));
      if (pruned) continue;
    }
    const auto fits = [&chain](const History& history) {
      return std::ranges::all_of(history.chains, [&chain](const Chain& other) {
        return AreOneHistory(chain.newest, other.newest);
      });
    };
    const auto found = std::ranges::find_if(histories, fits);
    (found != histories.end() ? *found : histories.emplace_back())
        .chains.push_back(std::move(chain));
  }
  for (std::size_t i = 0; i < histories.size(); ++i) {
    histories[i].id = HistoryId(histories[i], std::span(histories).first(i));
  }
  return histories;
}

const Name& BeginOf(const History& history) {
  const auto index = [](const Chain& chain) { return chain.bases.front().last; };
  return std::ranges::min_element(history.chains, {}, index)->bases.front();
}

Name EndOf(const History& history) {
  const auto index = [](const Chain& chain) { return chain.end.last; };
  const Chain& last = *std::ranges::max_element(history.chains, {}, index);
  return Extend(last.bases.back(), last.end);
}

StatusOr<bool> IsPruned(Target& target, const Name& base) {
  bool listed = false;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kBase, base.chain), "", [&](const Name& name) {
    listed = name == base;
    return !listed;
  }));
  return !listed;
}

bool BaselessLog::Continues(const History& history) const {
  return newest.has_base && end.last > EndOf(history).last &&
         AreOneHistory(newest, history.chains.back().newest);
}

bool BaselessLog::Succeeds(const std::vector<History>& histories) const {
  return newest.has_base && std::ranges::all_of(histories, [this](const History& history) {
           return end.time > StampedTimeOf(EndOf(history)) &&
                  !AreOneHistory(newest, history.chains.back().newest);
         });
}

Status BaselessLog::Damage() const {
  return MakeStatus(StatusCode::kDataLoss,
                    fmt::format("the log in {} up to revision {} has lost its base",
                                FolderOf(Kind::kSegment, end.chain), end.revision));
}

StatusOr<std::vector<BaselessLog>> FindLogsWithoutBase(Target& target) {
  COPPICE_ASSIGN_OR_RETURN(std::set<std::string> with_base, ChainsWithBase(target));
  std::vector<BaselessLog> logs;
  std::optional<std::string> after = "";
  const auto visit = [&](const Name& segment) {
    if (with_base.contains(segment.chain)) {
      after = NameBefore(Kind::kSegment, segment.chain, Index(UINT64_MAX));  // the next chain
      return false;
    }
    if (!logs.empty() && logs.back().end.chain == segment.chain) {
      logs.back().end = segment;
    } else if (segment.has_entries()) {
      logs.push_back({segment});
    }
    return true;
  };
  while (const std::optional<std::string> from = std::exchange(after, std::nullopt)) {
    COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kSegment, ""), *from, visit));
  }
  if (logs.empty()) return logs;
  // A base may have been completed since the first listing.
  COPPICE_ASSIGN_OR_RETURN(with_base, ChainsWithBase(target));
  std::erase_if(logs, [&](const BaselessLog& log) { return with_base.contains(log.end.chain); });
  for (BaselessLog& log : logs) ReadAnyHeader(target, {&log.end, 1}, log.newest).IgnoreError();
  return logs;
}

// The replay of a base without a stamp in its name shows whether it is early enough.
bool Goal::MayStartAt(const Name& base) const {
  if (time != 0) return StampedTimeOf(base) <= time;
  if (revision != 0) return base.revision <= revision;
  return index == Index() || base.last <= index;
}

bool Goal::IsReachedBy(const Name& name) const {
  if (time != 0) return StampedTimeOf(name) >= time;
  if (revision != 0) return name.revision >= revision;
  return index != Index() && name.last >= index;
}

// A base without a stamp has the learner's time, which can follow the log's newest stamp. If writes
// without stamps came since, the learner's time ends the period too.
std::pair<Micros, Micros> PeriodOf(const Name& base, const Name& last) {
  const Micros from = EndTimeOf(base);
  const bool outdated = EndTimeOf(last) < from && last.revision > base.revision;
  const Micros to = outdated ? last.through : EndTimeOf(last);
  return {std::min(from, to), to};
}

Name Extend(const Name& end, const Name& segment) {
  const Micros time = StampedTimeOf(end);
  if (std::pair(segment.last, StampedTimeOf(segment)) <= std::pair(end.last, time)) return end;
  Name extended = segment;
  extended.time = std::max(segment.time, time);
  return extended;
}

Goal NextBaseOf(const Chain& chain, std::size_t base) {
  return base + 1 < chain.bases.size() ? Goal{.index = chain.bases[base + 1].last} : Goal();
}

StatusOr<Route> FindRoute(Target& target, const Name& base, const Goal& goal) {
  // Further writes may have the same stamp, so the route to a time goes on until a later one.
  const auto ends_at = [&goal](const Name& name) {
    return goal.time != 0 ? StampedTimeOf(name) > goal.time : goal.IsReachedBy(name);
  };
  Route route{base};
  if (ends_at(base)) return route;
  std::optional<Name> after_hole;
  COPPICE_RETURN_IF_ERROR(ListLogFrom(target, base, [&](const Name& segment) {
    if (Index(segment.number) > route.end().last + 1) {
      after_hole = segment;
      return false;
    }
    route.segments.push_back(segment);
    return !ends_at(segment);
  }));
  if (after_hole) route.hole = HoleBefore(target, *after_hole, route.end().last);
  return route;
}

StatusOr<Coverage> ReadCoverage(Target& target, const History& history) {
  Coverage coverage;
  for (const Chain& chain : history.chains) {
    COPPICE_RETURN_IF_ERROR(ChainWalk(target, coverage).Run(chain));
  }
  std::vector<Stretch> pieces = std::exchange(coverage.stretches, {});
  std::ranges::sort(pieces, {}, [](const Stretch& piece) { return piece.first.last; });
  for (Stretch& piece : pieces) {
    Stretch* const open = coverage.stretches.empty() ? nullptr : &coverage.stretches.back();
    if (open != nullptr && Adjoin(open->last, piece.first)) {
      open->last = Extend(open->last, piece.last);
      continue;
    }
    if (open != nullptr) {
      const StatusOr<Object> base = ReadObject(target, piece.first);
      if (base.ok()) piece.why_after_gap = base->header.gap;
    }
    coverage.stretches.push_back(std::move(piece));
  }
  return coverage;
}

}  // namespace coppice::archive
