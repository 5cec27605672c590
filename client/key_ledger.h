#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/time.h"

namespace coppice::client {

// KeyFate is what a contender knows about its key when it gives the key up.
struct KeyFate {
  bool may_exist = false;    // no deletion was acknowledged
  bool late_create = false;  // an unanswered request may still create it
  bool late_delete = false;  // an unanswered request may still delete it
};

struct KeptKey {
  std::string key{};
  KeyFate fate{};
};

// KeyLedger names the lock and election keys of one session, and schedules the removal of those
// that may have been left behind. Such a key would block its lock for as long as the session lives.
//
// A request that was never answered can be applied at any later time. A key that such a request
// would create is therefore checked again and again, with pauses that double up to a minute.
//
// Pure. Invariant: a key is never handed out while it is in use, or if a late request or a sweep
// could still touch it.
class KeyLedger {
 public:
  // Beyond this many keys, the oldest that a sweep has found absent is forgotten.
  static constexpr std::size_t kSuspectsMax = 256;

  // `resumed`: the lease comes from another session, which may have left keys.
  explicit KeyLedger(bool resumed = false) : resumed_(resumed) {}

  // Returns whether the next claim of `usual` must go through Inherit.
  bool MustInherit(const std::string& usual) const;
  // Takes the keys that begin with `usual`, oldest first. Claims and returns the oldest one that a
  // ledger could have named, and schedules the removal of the other such keys. Returns nothing if
  // there is none, or unless MustInherit.
  std::optional<std::string> Inherit(Time now, const std::string& usual,
                                     const std::vector<std::string>& keys);
  // Returns `usual`, which is etcd's name for the key, if that is safe; otherwise `usual`-N.
  std::string Claim(const std::string& usual);
  // Takes back an inherited key that its contender could not confirm. The earlier session may have
  // held it, so it is not removed, but waits for the next claim of `usual`.
  void Keep(const std::string& usual, KeptKey kept) { kept_[usual] = std::move(kept); }
  std::optional<KeptKey> TakeKept(const std::string& usual);
  void Release(Time now, const std::string& key, const KeyFate& fate);

  // Returns a key to delete if it exists. The caller reports the result to Swept.
  std::optional<std::string> Due(Time now) const;
  void Swept(Time now, const std::string& key, bool absent);
  Time NextDeadline() const;

  std::size_t suspects() const { return suspects_.size(); }

 private:
  struct Suspect {
    std::string key{};
    bool late_create = false;
    bool absent = false;  // after the last sweep
    Time due = 0;
    Micros pause = 0;
  };

  const bool resumed_;
  std::set<std::string> inherited_;  // the usual keys that Inherit has seen
  std::set<std::string> claimed_;
  std::map<std::string, KeptKey> kept_;  // by usual key; they stay claimed
  std::vector<Suspect> suspects_;        // oldest first
  bool reuse_keys_ = true;               // until the first release with an uncertain fate
  std::uint64_t last_suffix_ = 0;
};

}  // namespace coppice::client
