#pragma once

#include <cstdint>
#include <map>
#include <string_view>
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
// Pure. Thread: its loop's.
class RegistryFollower {
 public:
  // What to send as a kRegistryFollow frame.
  struct Ask {
    std::uint64_t connection = 0;
    RegistryFollow follow;
  };

  explicit RegistryFollower(Rng rng) : rng_(rng) {}

  const Registry& registry() const { return registry_; }

  // A node said which version it has; the first time makes its connection one that may be followed.
  void Heard(Time now, std::uint64_t connection, std::uint64_t version);
  void Lost(std::uint64_t connection);
  // A kRegistry frame; `more`: kFlagMore. True if the registry is another one now.
  bool OnFrame(Time now, std::uint64_t connection, std::string_view payload, bool more);
  // Makes the next Poll draw the source anew, among the nodes that have the most.
  void Redraw() { redraw_ = true; }
  // The version that the source has said; 0 if there is none.
  std::uint64_t source_version() const { return source_ == 0 ? 0 : said_.at(source_); }
  // To be called now and then: whom to ask for what.
  void Poll(Time now, std::vector<Ask>& out);

 private:
  std::uint64_t ChooseSource(bool another);
  void Refuse(Time now);

  Rng rng_;
  Registry registry_;
  Registry parts_;  // of whole contents that come in several frames
  bool in_parts_ = false;
  std::map<std::uint64_t, std::uint64_t> said_;  // by connection: the version that its node has
  std::uint64_t newest_ = 0;                     // that any node said
  std::uint64_t source_ = 0;                     // the connection that is followed; 0: none
  bool wants_whole_ = false;                     // as something was refused
  bool ask_ = false;                             // for it, now
  bool redraw_ = false;
  Time waiting_since_ = kNever;  // for what the source should have sent
};

}  // namespace coppice::replica
