#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/api/wire/parse.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {
namespace {

// Returns the revision at which a mutation changed a key under the prefix, or 0.
Revision WrittenUnder(const std::string& prefix, const OpRecord& op,
                      const loadgen::Oracle& oracle) {
  for (const std::size_t place : oracle.Tagged(op.tag)) {
    const loadgen::Oracle::Mutation& done = oracle.mutations()[place];
    if (!done.changed()) continue;
    for (const auto& change : oracle.model().At(done.after)) {
      if (change.kv.key.starts_with(prefix)) return done.after;
    }
  }
  return 0;
}

// Returns the newest change that a range has shown of the keys under the prefix, or 0. A key's
// absence shows its deletion.
Revision ReadUnder(const std::string& prefix, const OpRecord& op, const loadgen::Oracle& oracle,
                   const std::vector<Revision>& changes) {
  api::ParsedRange parsed;
  if (op.kind != OpKind::kRange || !api::ParseRange(op.request, parsed).ok()) return 0;
  const Revision read = parsed.op.revision > 0 ? parsed.op.revision : op.revision;
  for (auto at = std::upper_bound(changes.begin(), changes.end(), read); at != changes.begin();) {
    for (const auto& change : oracle.model().At(*--at)) {
      if (change.kv.key.starts_with(prefix) && parsed.op.range.Contains(change.kv.key)) return *at;
    }
  }
  return 0;
}

std::vector<Revision> ChangesUnder(const std::string& prefix, const loadgen::Oracle& oracle) {
  std::vector<Revision> revisions;
  for (const loadgen::Oracle::Mutation& done : oracle.mutations()) {
    if (!done.changed()) continue;
    const auto& changes = oracle.model().At(done.after);
    const auto under = [&prefix](const auto& change) { return change.kv.key.starts_with(prefix); };
    if (std::any_of(changes.begin(), changes.end(), under)) revisions.push_back(done.after);
  }
  return revisions;
}

// It derives what a client has seen from the log, and so does not share the cache's rule of floors.
void CheckCache(const CacheRecord& cache, const loadgen::Oracle& oracle, Findings& findings) {
  const std::vector<Revision> changes = ChangesUnder(cache.prefix, oracle);
  Acks written;
  Acks seen;
  for (const OpRecord* op : cache.calls) {
    if (op->mutation) {
      written.Add(op->end, WrittenUnder(cache.prefix, *op, oracle), {op});
    } else {
      seen.Add(op->end, ReadUnder(cache.prefix, *op, oracle, changes), {op});
    }
  }
  for (const auto& read : cache.reads) seen.Add(read->end, read->revision, {read.get()});
  written.Seal();
  seen.Seal();
  const auto check = [&findings](std::string_view property, const Acks& acks,
                                 const OpRecord& read) {
    const auto before = acks.Before(read.invoke);
    if (read.revision >= before.revision) return;
    findings.Add(property, read.end,
                 fmt::format("its client had seen revision {} under the prefix, by {}\n  {}",
                             before.revision, Describe(before.source), Describe(read)));
  };
  for (const auto& read : cache.reads) {
    if (ReadsCurrentKeys(*read)) findings.Add("L1", read->end, "cached: " + Describe(*read));
    check("cache-own-writes", written, *read);
    check("cache-monotonic", seen, *read);
  }
}

}  // namespace

void CheckCaches(const Evidence& evidence, Findings& findings) {
  for (const auto& cache : evidence.history.caches) CheckCache(*cache, evidence.oracle, findings);
}

}  // namespace coppice::sim
