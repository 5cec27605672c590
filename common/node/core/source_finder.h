#pragma once

#include <memory>
#include <vector>

#include "common/base/rng.h"
#include "common/io/transport/transport.h"
#include "common/io/turns.h"
#include "common/node/core/snapshot_sources.h"

namespace coppice::node {

// SourceFinder learns which nodes could send a snapshot, for a node whose own registry is empty or
// outdated. Like a proxy, it reads the status with which nodes greet a request connection, and asks
// a ready one for the registry. It waits at most kPatience for the registry, and as long again for
// the nodes in it. Then it uses what it has. Thread: the core loop's.
class SourceFinder {
 public:
  static constexpr Micros kPatience = kSecond;

  SourceFinder(io::Turns& turns, io::Transport& transport, Rng rng);
  ~SourceFinder();

  // Returns the result of a recent search, best source first, which is valid until the next call.
  // Otherwise it searches and returns null, and `turns` gets a turn when the search has ended.
  const std::vector<api::Url>* Find(const replica::Registry& registry,
                                    const SnapshotSources::Known& known);

 private:
  class Search;

  io::Turns& turns_;
  io::Transport& transport_;
  Rng rng_;
  std::unique_ptr<Search> search_;
  std::vector<api::Url> found_;
  Time found_until_ = 0;
};

}  // namespace coppice::node
