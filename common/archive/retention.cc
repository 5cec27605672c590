#include "common/archive/retention.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/archive/catalog.h"

namespace coppice::archive {
namespace {

// After so many failures in a row, the bucket probably refuses the younger objects of a chain too.
constexpr int kFailedDeletesMax = 3;

// Pruner is one call of Prune.
class Pruner {
 public:
  Pruner(Target& target, std::string_view chain, const Retention& retention,
         std::size_t deletes_max)
      : target_(target),
        chain_(chain),
        learner_(chain.substr(0, chain.find('/'))),
        bases_min_(retention.bases_min),
        cutoff_(retention.now - retention.period),
        abandoned_before_(std::min(cutoff_, retention.now - kAbandonedAfter)),
        deletes_max_(deletes_max) {}

  Pruned Run() {
    pruned_.error.Update(DeleteExpired());
    return pruned_;
  }

 private:
  Status DeleteExpired() {
    COPPICE_ASSIGN_OR_RETURN(const auto histories, ReadHistories(target_, learner_));
    COPPICE_RETURN_IF_ERROR(CountParts());
    for (const History& history : histories) Classify(history);
    // A listing that has gone wrong must delete nothing.
    if (!cutoffs_.contains(chain_)) return OkStatus();
    for (const History& history : histories) DeleteBases(history);
    COPPICE_RETURN_IF_ERROR(DeleteUnneeded(Kind::kPart));
    return DeleteUnneeded(Kind::kSegment);
  }

  Status CountParts() {
    return target_.List(FolderOf(Kind::kPart, learner_), "", [this](const Name& part) {
      ++parts_[part.Part(0).ToString()];
      return true;
    });
  }

  bool IsWhole(const Name& base) const {
    const auto found = parts_.find(base.Part(0).ToString());
    return found != parts_.end() && found->second >= base.number;
  }

  void Classify(const History& history) {
    bool own = false;
    Micros end = 0;
    for (const Chain& chain : history.chains) {
      end = std::max({end, chain.end.through, chain.bases.back().through, chain.newest.sealed});
      if (chain.end.chain != chain_) continue;
      own = true;
      own_ = chain.newest;
    }
    for (const Chain& chain : history.chains) {
      cutoffs_[chain.end.chain] = own || end < abandoned_before_ ? cutoff_ : INT64_MIN;
    }
  }

  // A base goes once the next whole one is older than the cutoff too.
  void DeleteBases(const History& history) {
    std::vector<Name> bases;
    for (const Chain& chain : history.chains) {
      bases.insert(bases.end(), chain.bases.begin(), chain.bases.end());
    }
    std::ranges::sort(bases, {},
                      [](const Name& base) { return std::pair(base.last, base.through); });
    std::vector<bool> expired(bases.size());
    std::size_t later_whole = 0;
    Micros next_whole = 0;
    for (std::size_t i = bases.size(); i-- > 0;) {
      expired[i] = later_whole >= bases_min_ &&
                   std::max(bases[i].through, next_whole) < cutoffs_[bases[i].chain];
      if (!IsWhole(bases[i])) continue;
      ++later_whole;
      next_whole = bases[i].through;
    }
    std::map<std::string, int> failures;  // by chain
    for (std::size_t i = 0; i < bases.size(); ++i) {
      const Name& base = bases[i];
      if (expired[i] && Delete(base, failures[base.chain])) continue;
      log_from_.emplace(base.chain, base.last);
      retained_.insert(base.Part(0).ToString());
    }
  }

  bool IsNeeded(const Name& name) const {
    if (name.kind == Kind::kPart) return retained_.contains(name.Part(0).ToString());
    const auto from = log_from_.find(name.chain);
    return from != log_from_.end() && name.last >= from->second;
  }

  // A chain without a base is in no history, so one of its objects must tell whose it is.
  Micros CutoffFor(const Name& name) {
    if (const auto known = cutoffs_.find(name.chain); known != cutoffs_.end()) return known->second;
    const StatusOr<Object> object = ReadObject(target_, name);
    if (object.status().code() == StatusCode::kUnavailable) pruned_.error.Update(object.status());
    const bool own = object.ok() && !Contradict(object->header, own_) &&
                     !replica::IsUnverifiable(own_.lineage, object->header.lineage);
    return cutoffs_[name.chain] = own ? cutoff_ : abandoned_before_;
  }

  // It takes one chain at a time, and skips the rest of a chain's log once that is needed.
  Status DeleteUnneeded(Kind kind) {
    for (std::string after; left() > 0;) {
      std::string chain;
      std::vector<Name> old;
      COPPICE_RETURN_IF_ERROR(target_.List(FolderOf(kind, learner_), after, [&](const Name& name) {
        if (chain.empty()) chain = name.chain;
        if (name.chain != chain) return false;
        if (IsNeeded(name)) return kind == Kind::kPart;
        if (name.through < cutoff_) old.push_back(name);
        return old.size() < deletes_max_ + kFailedDeletesMax;
      }));
      if (chain.empty()) break;
      after = NameBefore(kind, chain, Index(UINT64_MAX));
      int failures = 0;
      for (const Name& name : old) {
        if (name.through < CutoffFor(name)) Delete(name, failures);
      }
    }
    return OkStatus();
  }

  // `failures` counts those in a row.
  bool Delete(const Name& name, int& failures) {
    if (left() == 0 || failures == kFailedDeletesMax) return false;
    const Status status = target_.Delete(name);
    pruned_.error.Update(status);
    failures = status.ok() ? 0 : failures + 1;
    if (status.ok()) ++pruned_.deleted;
    return status.ok();
  }
  std::size_t left() const { return deletes_max_ - pruned_.deleted; }

  Target& target_;
  const std::string chain_;
  const std::string learner_;
  const std::size_t bases_min_;
  const Micros cutoff_;
  const Micros abandoned_before_;
  const std::size_t deletes_max_;
  Header own_;
  // The name of a base's first part stands for the base.
  std::map<std::string, std::uint64_t> parts_;
  std::set<std::string> retained_;
  // By chain.
  std::map<std::string, Micros> cutoffs_;
  std::map<std::string, Index> log_from_;  // its oldest retained base
  Pruned pruned_;
};

}  // namespace

Pruned Prune(Target& target, std::string_view chain, const Retention& retention,
             std::size_t deletes_max) {
  return Pruner(target, chain, retention, deletes_max).Run();
}

}  // namespace coppice::archive
