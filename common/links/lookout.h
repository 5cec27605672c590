#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include "common/base/time.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/links/own_lineage.h"
#include "common/links/replacement.h"

namespace coppice::links {

// Lookout detects that the cluster of a learner or proxy has been replaced. While that cluster does
// not serve the process, it asks who is at each of the cluster's addresses, and gives the answers
// to a ReplacementJudge. Thread: its loop's.
class Lookout {
 public:
  struct Options {
    NodeRole role = NodeRole::kLearner;
    Micros patience = 10 * kSecond;  // without service, before it begins to ask
    Micros every = kSecond;
  };
  struct Place {
    io::HostPort address;
    bool upstream = false;                   // it is in --upstream
    std::vector<io::HostPort> alternates{};  // the same node's other addresses
    NodeId registered{};                     // as in Sighting
  };
  class Owner {
   public:
    virtual ~Owner() = default;
    // When the own cluster last served this process; 0: not since the start.
    virtual Time served_at() const = 0;
    // When a voter last turned out to lack an entry that this learner has; 0: never.
    virtual Time log_differed_at() const { return 0; }
    // The addresses of --upstream and of the registered voters, each once.
    virtual std::vector<Place> Places() const = 0;
    // Called once, after which the lookout does nothing.
    virtual void OnReplaced(const Replacement& replacement) = 0;
  };

  // `transport` checks no lineage. Its Hello has io::kFeatureLineage and no cluster ID. All
  // arguments outlive the lookout.
  Lookout(io::Loop& loop, io::Transport& transport, const OwnLineage& own, const Options& options,
          Owner& owner);
  ~Lookout();
  void Start();

 private:
  class Question;

  Time ServedAt() const;
  bool IsServed() const;
  void After(Micros delay, void (Lookout::*step)());
  void Tick();
  void Conclude();

  io::Loop& loop_;
  io::Transport& transport_;
  const OwnLineage& own_;
  const Options options_;
  Owner& owner_;
  ReplacementJudge judge_;
  Time started_at_ = 0;
  std::vector<Sighting> sightings_;
  std::vector<std::unique_ptr<Question>> questions_;  // one for each sighting
  std::size_t unanswered_ = 0;
  bool warned_ = false;
  io::Loop::TimerId timer_ = 0;
};

}  // namespace coppice::links
