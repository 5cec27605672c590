#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/replica/registry/registry.h"
#include "common/replica/replica_wire.h"

namespace coppice::replica {

// RegistryFollower keeps a copy of the registry where there is no store. It follows one connection
// of all that its process has: that node sends the whole contents once, then what changes. Another
// connection takes its place when it is lost, or when other nodes have said for 2 s that there is
// more than it sends. What is malformed, or does not follow on what is here, changes nothing, and
// the whole contents are asked for.
//
// While the source reports more than `proxies_max` proxies, the copy is partial
// (Registry::partial), unless a complete one was needed lately.
//
// Pure. Thread: its loop's.
class RegistryFollower {
 public:
  // What to send as a kRegistryFollow frame.
  struct Ask {
    std::uint64_t connection = 0;
    RegistryFollow follow;
  };

  // Longer than clients' usual interval between two calls of MemberList.
  static constexpr Micros kCompleteFor = 600 * kSecond;

  explicit RegistryFollower(Rng rng, std::size_t proxies_max = SIZE_MAX)
      : rng_(rng), proxies_max_(proxies_max) {}

  // Before the first Poll. A partial copy then has the proxy that holds this name.
  void SetOwnName(std::string name) { name_ = std::move(name); }
  // Keeps the copy complete for kCompleteFor, from the next Poll on.
  void NeedComplete(Time now) { complete_until_ = now + kCompleteFor; }
  // Whether there are more than `proxies_max` proxies, whatever the copy has.
  bool many_proxies() const { return source_has_many_ || registry_.proxies() > proxies_max_; }
  // The copy lacks no change up to this version.
  std::uint64_t version() const { return std::max(registry_.version(), unchanged_through_); }

  const Registry& registry() const { return registry_; }

  // A node said which version it has; the first time makes its connection one that may be followed.
  void Heard(Time now, std::uint64_t connection, const NodeState& state);
  void Lost(std::uint64_t connection);
  // A kRegistry frame; `more`: kFlagMore. True if the registry is another one now.
  bool OnFrame(Time now, std::uint64_t connection, std::string_view payload, bool more);
  // Makes the next Poll draw the source anew, among the nodes that have the most.
  void Redraw() { redraw_ = true; }
  // The version that the source has said; 0 if there is none.
  std::uint64_t source_version() const { return source_ == 0 ? 0 : said_.at(source_).version; }
  // To be called now and then: whom to ask for what.
  void Poll(Time now, std::vector<Ask>& out);

 private:
  struct Said {
    std::uint64_t version = 0;
    std::uint64_t proxies = 0;
    bool idle = false;
  };

  bool Behind() const { return version() < newest_ || (registry_.partial() && !wants_partial_); }
  bool IsLate(Time now) const;
  bool TakeParts();
  std::uint64_t ChooseSource(bool another);
  void Refuse(Time now);

  Rng rng_;
  std::size_t proxies_max_;
  std::string name_;
  Registry registry_;
  Registry parts_;  // of whole contents that come in several frames
  bool in_parts_ = false;
  bool catching_up_ = false;  // parts_ is whole, but older than the copy that it is to replace
  std::map<std::uint64_t, Said> said_;  // by connection
  std::uint64_t newest_ = 0;            // that any node said
  std::uint64_t source_ = 0;            // the connection that is followed; 0: none
  bool wants_whole_ = false;            // as something was refused
  bool ask_ = false;                    // for it, now
  bool redraw_ = false;
  Time waiting_since_ = kNever;  // for what the source should have sent
  bool source_has_many_ = false;
  bool wants_partial_ = false;  // as of the last Ask
  bool answered_ = false;       // the copy has taken a frame since then
  std::uint64_t unchanged_through_ = 0;
  Time complete_until_ = 0;
};

}  // namespace coppice::replica
