#pragma once

#include <cstddef>
#include <deque>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "common/api/own_request.h"
#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/links/backend.h"
#include "common/node/snapshot/state_rows.h"

namespace coppice::node {

// SourceLink is the connection to one snapshot source, with the requests for parts that are in
// flight on it. It dials at once, and wakes `turns` whenever something happens.
//
// Until the source has begun to answer, a failed dial or a lost connection is a failure. After that
// there is a transfer to save, so it redials until the dial is refused: then the source's process
// is gone, and its snapshot with it. Thread: the loop's.
class SourceLink final : private links::Backend::Observer, private api::Node {
 public:
  struct Answer {
    StatusOr<StatePart> part;
    Time asked_at = 0;
    Micros latency = 0;
  };

  SourceLink(io::Turns& turns, io::Transport& transport, api::Url url, Rng rng);
  ~SourceLink() override;

  // Requests a part. Only while up(). Requests that a lost connection leaves unanswered are
  // forgotten, with all later ones.
  void Ask(Time now, const StateQuestion& question);
  // The answer to the oldest request, once it is complete.
  std::optional<Answer> Take();
  // Forgets all requests, and connects again.
  void Reconnect();
  // False if the first answer is complete, and is no snapshot as of `at_least` or later.
  bool Offers(Index at_least) const;

  const api::Url& url() const { return url_; }
  bool up() const { return backend_.up() && !closing_; }
  std::size_t asked() const { return asked_.size(); }  // and not taken
  bool answered() const { return answered_; }          // an answer has at least begun to arrive
  const Status& failure() const { return failure_; }
  int losses() const { return losses_; }  // of the connection
  Micros round_trip() const { return backend_.round_trip(); }
  // How long to wait for the first answer.
  Micros Patience() const;

 private:
  class Question;

  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  void OnUp(links::Backend& backend) override;
  void OnDown(links::Backend& backend, const Status& reason,
              std::vector<links::Unanswered> left) override;
  void OnAnswered(links::Backend& backend, Micros latency) override;

  io::Turns& turns_;
  const api::Url url_;
  bool answered_ = false;
  bool closing_ = false;
  int losses_ = 0;
  Status failure_;
  std::deque<std::unique_ptr<Question>> asked_;  // in the order of their parts; outlives backend_
  links::Backend backend_;
};

}  // namespace coppice::node
