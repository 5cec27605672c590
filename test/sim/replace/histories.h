#pragma once

#include <cstddef>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::sim {

// Histories is the oracle of a run whose voters are replaced. Histories are numbered in order, and
// each shares a prefix with its predecessor. Every revision that is not skipped is one put, whose
// key and value follow from the revision and from its author, the history that wrote it. An answer
// therefore shows which histories it can have come from. Pure.
class Histories {
 public:
  using Id = std::size_t;
  using Keys = std::map<std::string, std::string>;
  using Login = std::optional<Id>;  // the history that issued a token; none: anonymous
  static constexpr Revision kForkUnknown = std::numeric_limits<Revision>::max();

  struct History {
    Time began = 0;
    bool auth = false;  // is enabled before the first write, with a password of its own
    Revision fork = 1;  // the last revision that it shares with its predecessor
    Revision bump = 0;  // the number of revisions after `fork` that it skips
    Revision acknowledged = 1;
    std::string token{};
  };
  struct Write {
    Id author = 0;
    Revision revision = 1;

    std::string Key() const;
    std::string Value() const;
  };

  void Begin(const History& history) { all_.push_back(history); }
  Id newest() const { return all_.size() - 1; }
  History& current() { return all_.back(); }
  const History& operator[](Id id) const { return all_[id]; }
  Id CurrentAt(Time time) const;

  Id AuthorOf(Id history, Revision revision) const;
  // Return the write that led to this state, or that this event reports, if any history has one.
  std::optional<Write> FindState(Revision revision, const Keys& keys) const;
  std::optional<Write> FindEvent(Revision revision, const std::string& value) const;
  // Whether `oldest` or a later history has the write.
  bool Survives(const Write& write, Id oldest) const;
  // Whether any history has the write and accepts the login.
  bool Permits(const Write& write, Login login) const;

 private:
  std::vector<History> all_;
};

}  // namespace coppice::sim
