#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/node.h"
#include "common/api/own_request.h"
#include "common/base/rng.h"
#include "common/io/timer.h"
#include "common/links/backend.h"
#include "voter/membership/cluster.h"

namespace coppice::voter {

// PeerRequest asks another voter one thing, over a connection of its own that it tries once.
// Thread: the loop's. Once it is destroyed nobody is told anything any more.
class PeerRequest final : private api::Node,
                          private api::OwnAnswers,
                          private links::Backend::Observer {
 public:
  // The response, or why there is none: Unavailable if the voter cannot be reached,
  // DeadlineExceeded after `patience`. Runs once, never from within a call; may destroy the
  // request.
  using Done = std::function<void(const Status& status, const std::string& response)>;
  struct What {
    api::Method method = api::Method::kUnknown;
    std::string bytes;
    Micros patience = 0;
  };

  PeerRequest(io::Loop& loop, io::Transport& transport, const PeerAddress& peer, What what, Rng rng,
              Done done);
  ~PeerRequest() override;

 private:
  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  void OnAnswer(const Status& status, std::string_view response) override;
  void OnUp(links::Backend& backend) override;
  void OnDown(links::Backend& backend, const Status& reason,
              std::vector<links::Unanswered> left) override;
  void Tell(Time at);

  io::Loop& loop_;
  const What what_;
  Done done_;
  Status status_;
  std::string response_;
  bool over_ = false;  // what Done is told is known
  io::Timer timer_{loop_};
  std::optional<links::Backend> backend_;
};

}  // namespace coppice::voter
