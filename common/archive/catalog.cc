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

// Finds the chain's end, and the newest header that can be read.
Status ReadEnd(Target& target, Chain& chain) {
  const Name& base = chain.bases.back();
  std::vector<Name> segments;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kSegment, base.chain),
                                      NameBefore(Kind::kSegment, base.chain, base.last),
                                      [&segments](const Name& name) {
                                        if (segments.size() == kEndsTried) {
                                          segments.erase(segments.begin());
                                        }
                                        segments.push_back(name);
                                        return true;
                                      }));
  chain.end = segments.empty() ? base : segments.back();
  std::vector<Name> tried(segments.rbegin(), segments.rend());
  tried.insert(tried.end(), chain.bases.rbegin(), chain.bases.rend());
  for (const Name& name : tried) {
    StatusOr<Object> object = ReadObject(target, name);
    if (IsDamage(object.status())) continue;
    COPPICE_RETURN_IF_ERROR(object.status());
    chain.newest = std::move(object->header);
    break;
  }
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

Status CheckPartsExist(Target& target, const Name& base) {
  std::vector<std::uint64_t> parts;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kPart, base.chain),
                                      NameBefore(Kind::kPart, base.chain, base.last),
                                      [&](const Name& part) {
                                        if (part == base.Part(part.number)) {
                                          parts.push_back(part.number);
                                        }
                                        return part.last == base.last;
                                      }));
  std::ranges::sort(parts);
  std::uint64_t next = 0;
  while (next < parts.size() && parts[next] == next) ++next;
  return next >= base.number ? OkStatus() : Damaged(base.Part(next), "it is missing");
}

Status AddStretches(Target& target, const Chain& chain, Coverage& coverage) {
  bool continues = false;  // the last stretch reaches this base
  for (std::size_t i = 0; i < chain.bases.size(); ++i) {
    const Name& base = chain.bases[i];
    const Status whole = CheckPartsExist(target, base);
    if (!whole.ok() && !IsDamage(whole)) return whole;
    if (!whole.ok()) coverage.missing.push_back(whole);
    if (!whole.ok() && !continues) continue;
    const Goal goal = NextBaseOf(chain, i);
    COPPICE_ASSIGN_OR_RETURN(const Route route, FindRoute(target, base, goal));
    if (!continues) coverage.stretches.push_back({base, base});
    // An empty segment may confirm an earlier time than that of a base without a stamp.
    const bool adds = route.end().last > base.last || EndTimeOf(route.end()) > EndTimeOf(base);
    coverage.stretches.back().last = adds ? route.end() : base;
    continues = goal.IsReachedBy(route.end());
    if (!route.hole.ok()) coverage.missing.push_back(route.hole);
  }
  return OkStatus();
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
    COPPICE_RETURN_IF_ERROR(ReadEnd(target, chain));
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

StatusOr<std::vector<Name>> FindLogsWithoutBase(Target& target) {
  std::set<std::string> with_base;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kBase, ""), "", [&](const Name& base) {
    with_base.insert(base.chain);
    return true;
  }));
  std::vector<Name> ends;
  std::optional<std::string> after = "";
  const auto visit = [&](const Name& segment) {
    if (with_base.contains(segment.chain)) {
      after = NameBefore(Kind::kSegment, segment.chain, Index(UINT64_MAX));  // the next chain
      return false;
    }
    if (!segment.has_entries()) return true;
    if (!ends.empty() && ends.back().chain == segment.chain) ends.pop_back();
    ends.push_back(segment);
    return true;
  };
  while (const std::optional<std::string> from = std::exchange(after, std::nullopt)) {
    COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kSegment, ""), *from, visit));
  }
  return ends;
}

bool Goal::MayStartAt(const Name& base) const {
  if (time != 0) return base.time <= time;
  if (revision != 0) return base.revision <= revision;
  return index == Index() || base.last <= index;
}

bool Goal::IsReachedBy(const Name& name) const {
  if (time != 0) return EndTimeOf(name) >= time || name.time > time;
  if (revision != 0) return name.revision >= revision;
  return index != Index() && name.last >= index;
}

Goal NextBaseOf(const Chain& chain, std::size_t base) {
  return base + 1 < chain.bases.size() ? Goal{.index = chain.bases[base + 1].last} : Goal();
}

StatusOr<Route> FindRoute(Target& target, const Name& base, const Goal& goal) {
  // A stamp outranks the learner's clock, so the route to a time goes on until there is a later
  // one.
  const auto ends_at = [&goal](const Name& name) {
    return goal.time != 0 ? name.time > goal.time : goal.IsReachedBy(name);
  };
  Route route{base};
  if (ends_at(base)) return route;
  std::optional<Name> after_hole;
  COPPICE_RETURN_IF_ERROR(target.List(FolderOf(Kind::kSegment, base.chain),
                                      NameBefore(Kind::kSegment, base.chain, base.last),
                                      [&](const Name& segment) {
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
    COPPICE_RETURN_IF_ERROR(AddStretches(target, chain, coverage));
  }
  std::vector<Stretch> pieces = std::exchange(coverage.stretches, {});
  std::ranges::sort(pieces, {}, [](const Stretch& piece) { return piece.first.time; });
  for (Stretch& piece : pieces) {
    Stretch* const open = coverage.stretches.empty() ? nullptr : &coverage.stretches.back();
    if (open != nullptr && piece.first.time <= EndTimeOf(open->last)) {
      if (EndTimeOf(piece.last) > EndTimeOf(open->last)) open->last = piece.last;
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
