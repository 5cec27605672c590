#include "common/replica/lineage.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/coding.h"
#include "common/base/control_entry.h"
#include "control.pb.h"

namespace coppice::replica {
namespace {

using control::VersionRecord;

// An index has one term, and terms never fall along a log.
bool FitOneLog(LogPosition a, LogPosition b) {
  if (a.term == Term() || b.term == Term()) return true;
  if (a.index == b.index) return a.term == b.term;
  return a.index < b.index ? a.term <= b.term : a.term >= b.term;
}

LogPosition EntryBefore(const TermStart& start) {
  return {start.first.index - 1, start.previous};
}

bool StartsEarlier(const TermStart& a, const TermStart& b) {
  return a.first.index < b.first.index;
}

const TermStart* AtSameIndex(const TermStarts& terms, const TermStart& start) {
  const auto found = std::lower_bound(terms.begin(), terms.end(), start, StartsEarlier);
  return found != terms.end() && found->first.index == start.first.index ? &*found : nullptr;
}

}  // namespace

bool Excludes(const Lineage& lineage, LogPosition position) {
  const TermStarts& terms = *lineage.terms;
  const auto next =
      std::upper_bound(terms.begin(), terms.end(), TermStart{position}, StartsEarlier);
  return !FitOneLog(lineage.last, position) ||
         (next != terms.end() && !FitOneLog(EntryBefore(*next), position)) ||
         (next != terms.begin() && !FitOneLog(std::prev(next)->first, position));
}

bool Diverge(const Lineage& a, const Lineage& b) {
  const auto contradicts = [&a](const TermStart& start) {
    if (const TermStart* const same = AtSameIndex(*a.terms, start)) return same->id != start.id;
    return Excludes(a, start.first) || Excludes(a, EntryBefore(start));
  };
  return Excludes(a, b.last) || std::any_of(b.terms->begin(), b.terms->end(), contradicts);
}

bool IsUnverifiable(const Lineage& own, const Lineage& peer) {
  if (own.terms->empty() || peer.terms->empty()) return false;
  const TermStart& newest = peer.terms->back();
  return newest.first.term == peer.last.term && StartsEarlier(newest, own.terms->back()) &&
         AtSameIndex(*own.terms, newest) == nullptr;
}

std::string HistoryName(const Lineage& lineage) {
  if (lineage.terms->empty() || lineage.terms->back().first.term < lineage.last.term) return {};
  return fmt::format("{:016x}", lineage.terms->back().id);
}

TermStartsPtr Merged(const TermStartsPtr& terms, const TermStarts& more) {
  TermStarts all;
  std::set_union(terms->begin(), terms->end(), more.begin(), more.end(), std::back_inserter(all),
                 StartsEarlier);
  // The oldest term tells a recreated cluster apart, however many elections either has had.
  if (all.size() > kTermStartsMax) all.erase(all.begin() + 1, all.end() - (kTermStartsMax - 1));
  return all == *terms ? terms : std::make_shared<const TermStarts>(std::move(all));
}

TermStartsPtr Extended(const TermStartsPtr& terms, const Entry& entry, Term previous) {
  const std::string_view payload = entry.payload();
  if (ControlKindOf(entry) == ControlKind::kClusterVersion) {
    return Merged(terms,
                  *DecodeTermStarts(BytesFieldOf(payload, VersionRecord::kTermStartsFieldNumber)));
  }
  TermStart start{{entry.index(), entry.term()}, previous};
  if (entry.kind() != RecordKind::kNoop || !WireReader(payload).Fixed(start.id)) return terms;
  return Merged(terms, TermStarts{start});
}

bool AddPredecessors(Predecessors& known, const Predecessors& more) {
  const std::size_t before = known.size();
  for (const std::uint64_t id : more) {
    if (id != 0 && std::ranges::count(known, id) == 0) known.push_back(id);
  }
  const bool added = known.size() > before;
  if (known.size() > kPredecessorsMax) known.erase(known.begin(), known.end() - kPredecessorsMax);
  return added;
}

void AttachPredecessors(std::string& version_record, const Predecessors& predecessors) {
  if (predecessors.empty()) return;
  PutBytesField(version_record, VersionRecord::kPredecessorsFieldNumber,
                EncodePredecessors(predecessors));
}

Predecessors PredecessorsIn(const Entry& entry) {
  const ControlKind kind = ControlKindOf(entry);
  if (kind != ControlKind::kClusterVersion && kind != ControlKind::kVersionDelta) return {};
  return DecodePredecessors(BytesFieldOf(entry.payload(), VersionRecord::kPredecessorsFieldNumber));
}

std::string EncodePredecessors(const Predecessors& predecessors) {
  std::string bytes;
  for (const std::uint64_t id : predecessors) PutLe(bytes, id);
  return bytes;
}

Predecessors DecodePredecessors(std::string_view bytes) {
  Predecessors predecessors;
  WireReader reader(bytes);
  for (std::uint64_t id = 0; predecessors.size() < kPredecessorsMax && reader.Fixed(id);) {
    predecessors.push_back(id);
  }
  return predecessors;
}

std::string EncodeTermStarts(const TermStarts& terms) {
  std::string bytes;
  for (const TermStart& start : terms) {
    PutVarint(bytes, start.first.index.value());
    PutVarint(bytes, start.first.term.value());
    PutVarint(bytes, start.previous.value());
    PutLe(bytes, start.id);
  }
  return bytes;
}

TermStartsPtr DecodeTermStarts(std::string_view bytes) {
  TermStarts terms;
  for (WireReader reader(bytes); !reader.done() && terms.size() < kTermStartsMax;) {
    std::uint64_t index = 0;
    std::uint64_t term = 0;
    std::uint64_t previous = 0;
    std::uint64_t id = 0;
    if (!reader.Varint(index) || !reader.Varint(term) || !reader.Varint(previous) ||
        !reader.Fixed(id) || Index(index) <= (terms.empty() ? Index() : terms.back().first.index)) {
      return std::make_shared<const TermStarts>();
    }
    terms.push_back({{Index(index), Term(term)}, Term(previous), id});
  }
  return std::make_shared<const TermStarts>(std::move(terms));
}

std::string EncodeLineage(const Lineage& lineage, const TermStarts* known) {
  std::string bytes;
  PutIntField(bytes, 1, lineage.last.index.value());
  PutIntField(bytes, 2, lineage.last.term.value());
  if (lineage.terms.get() != known) PutBytesField(bytes, 3, EncodeTermStarts(*lineage.terms));
  if (!lineage.predecessors.empty()) {
    PutBytesField(bytes, 4, EncodePredecessors(lineage.predecessors));
  }
  return bytes;
}

bool DecodeLineage(std::string_view bytes, Lineage& lineage) {
  return ForEachField(
      bytes,
      [&lineage](std::uint32_t field, std::uint64_t number) {
        if (field == 1) lineage.last.index = Index(number);
        if (field == 2) lineage.last.term = Term(number);
        return true;
      },
      [&lineage](std::uint32_t field, std::string_view list) {
        if (field == 3) lineage.terms = DecodeTermStarts(list);
        if (field == 4) lineage.predecessors = DecodePredecessors(list);
        return true;
      });
}

}  // namespace coppice::replica
