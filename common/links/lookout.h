#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"
#include "common/io/timer.h"
#include "common/links/cluster_choice.h"
#include "common/links/own_lineage.h"
#include "common/links/survey.h"

namespace coppice::links {

// Lookout detects that a learner or proxy should follow another cluster. While its own does not
// serve it, or is provisional, it surveys that cluster's addresses and calls ChooseCluster.
// Thread: its loop's.
class Lookout final : private Survey::Observer {
 public:
  struct Options {
    Micros patience = kUnservedAfter;
    Micros every = kSecond;
  };
  using Place = Survey::Place;
  class Owner {
   public:
    virtual ~Owner() = default;
    // When the own cluster last served this process; 0: not since the start.
    virtual Time served_at() const = 0;
    // When a voter last turned out to lack an entry that this learner has; 0: never.
    virtual Time log_differed_at() const { return 0; }
    // As Standing::auth_enabled.
    virtual bool auth_enabled() const { return false; }
    // The addresses of --upstream and of the registered voters, each once.
    virtual std::vector<Place> Places() const = 0;
    // The affiliation is no longer provisional.
    virtual void OnConfirmed() {}
    // After true, the lookout does nothing. After false, it calls again while the choice holds.
    virtual bool OnReplaced(const Replacement& replacement) = 0;
  };

  // `transport` is as for Survey. All arguments outlive the lookout.
  Lookout(io::Loop& loop, io::Transport& transport, const OwnLineage& own, const Options& options,
          Owner& owner);
  void Start(const Affiliation& affiliation);

 private:
  void OnProgress() override;
  void OnUnreachable(const PeerAddress& /*address*/, const Status& /*reason*/) override {}
  Time ServedAt() const;
  bool IsServed() const;
  void ScheduleTick();
  void Tick();
  void UpdateStanding();
  void Conclude();

  io::Loop& loop_;
  io::Transport& transport_;
  const OwnLineage& own_;
  const Options options_;
  Owner& owner_;
  Standing standing_;
  Time started_at_ = 0;
  Time own_voter_seen_at_ = 0;
  std::optional<Survey> survey_;
  std::string advice_;  // the last that was logged
  io::Timer timer_{loop_};
};

}  // namespace coppice::links
