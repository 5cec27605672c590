#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/io/timer.h"
#include "common/links/cluster_choice.h"
#include "common/links/survey.h"

namespace coppice::links {

// ClusterFinder finds the first cluster of a proxy or a new learner. It asks all upstreams until
// ChooseCluster follows one. After the first answer it waits up to a second for the others, unless
// most upstreams agree. Thread: its loop's.
class ClusterFinder final : private Survey::Observer {
 public:
  static constexpr Micros kLookAgainEvery = kSecond;

  // The finder may be destroyed in any turn after one of these calls. Only `found` is required.
  struct Callbacks {
    std::function<void(const Affiliation&)> found{};      // once
    std::function<void(const std::string&)> undecided{};  // with each new Choice::advice
    // Once for each address and kind of cause.
    std::function<void(const PeerAddress&, const Status&)> unreachable{};
    // Polled until `found`. Returns the upstreams to ask from now on, or none to keep them.
    std::function<std::vector<api::Url>()> look_again{};
  };

  // `transport` is as for Survey, and outlives the finder.
  ClusterFinder(io::Loop& loop, io::Transport& transport, std::vector<api::Url> upstreams,
                Callbacks callbacks);
  void Start();

  bool has_answer() const { return has_answer_; }
  const std::vector<api::Url>& upstreams() const { return upstreams_; }

 private:
  void OnProgress() override;
  void OnUnreachable(const PeerAddress& address, const Status& reason) override;
  void Ask();
  void LookAgain();
  void Decide();

  io::Loop& loop_;
  io::Transport& transport_;
  const Callbacks callbacks_;
  std::vector<api::Url> upstreams_;
  std::optional<Survey> survey_;
  bool has_answer_ = false;
  Time decide_by_ = kNever;  // for the current survey
  std::string advice_;
  Time advice_since_ = kNever;
  std::map<PeerAddress, StatusCode> failures_;
  io::Timer timer_{loop_};
  io::Timer look_timer_{loop_};
};

}  // namespace coppice::links
