#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"

// The identity of a history (ADR 0052). Plain values and pure functions.
namespace coppice::replica {

// LogPosition names a committed entry. Term 0 means none.
struct LogPosition {
  Index index{};
  Term term{};
  bool operator==(const LogPosition&) const = default;
};

// TermStart describes the first entry of a term, in which the leader has put a random ID.
struct TermStart {
  LogPosition first{};
  Term previous{};  // of the entry before it
  std::uint64_t id = 0;
  bool operator==(const TermStart&) const = default;
};

// Ascending by index. Any term may be missing: releases before 0.14 neither draw nor record IDs,
// and a full list keeps only its oldest term and the newest ones.
using TermStarts = std::vector<TermStart>;
using TermStartsPtr = std::shared_ptr<const TermStarts>;  // never null
constexpr std::size_t kTermStartsMax = 128;
constexpr std::string_view kTermStartsKey = "raft/terms";  // in the store's meta rows

// The IDs of the clusters from which one descends by --force-new-cluster (ADR 0027), in the order
// in which they became known. Any may be missing: releases before 0.16 do not replicate them.
using Predecessors = std::vector<std::uint64_t>;
constexpr std::size_t kPredecessorsMax = 64;
constexpr std::string_view kPredecessorsKey = "cluster/predecessors";  // in the store's meta rows

// Lineage is what a process knows of its cluster's committed log. Raft never changes a committed
// entry, so two lineages of one history cannot contradict each other, whatever they lack.
struct Lineage {
  TermStartsPtr terms = std::make_shared<const TermStarts>();
  LogPosition last{};
  Predecessors predecessors{};
};

// Whether a log with this lineage cannot have an entry at `position`. Takes logarithmic time.
bool Excludes(const Lineage& lineage, LogPosition position);
// Whether the two are proved to belong to different histories.
bool Diverge(const Lineage& a, const Lineage& b);
// Whether `peer` is in a term whose ID `own` lacks, although `own` knows a later one. Such a peer
// is either far behind or part of another history, and only its progress can tell which.
bool IsUnverifiable(const Lineage& own, const Lineage& peer);

// Returns the history's name for clients (ADR 0072): the ID of the newest term, in hexadecimal.
// It is empty if that ID is missing, because an older one may be shared with another history.
std::string HistoryName(const Lineage& lineage);

// These two return `terms` itself if nothing is new.
TermStartsPtr Merged(const TermStartsPtr& terms, const TermStarts& more);
// Adds what a committed entry tells. `previous` is the term of the entry before it.
TermStartsPtr Extended(const TermStartsPtr& terms, const Entry& entry, Term previous);

// Appends those of `more` that are new, and drops the oldest beyond the limit. False: none was new.
bool AddPredecessors(Predecessors& known, const Predecessors& more);
// The leader replicates what it knows with each cluster version record.
void AttachPredecessors(std::string& version_record, const Predecessors& predecessors);
Predecessors PredecessorsIn(const Entry& entry);

std::string EncodePredecessors(const Predecessors& predecessors);
Predecessors DecodePredecessors(std::string_view bytes);

std::string EncodeTermStarts(const TermStarts& terms);
// Malformed input gives an empty list, which contradicts nothing.
TermStartsPtr DecodeTermStarts(std::string_view bytes);

// The payload of a kLineage frame. It omits the terms if they are `known` to the receiver.
std::string EncodeLineage(const Lineage& lineage, const TermStarts* known = nullptr);
// Updates `lineage` from such a payload. Returns false if it is malformed.
bool DecodeLineage(std::string_view bytes, Lineage& lineage);

}  // namespace coppice::replica
