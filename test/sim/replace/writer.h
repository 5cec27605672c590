#pragma once

#include <deque>
#include <string>

#include "test/sim/replace/histories.h"
#include "test/sim/replace/unary_calls.h"

namespace coppice::sim {

// HistoryWriter writes the current history, one idempotent request at a time. It calls only voters,
// so no surviving node can carry one of its requests into the next history. Thread: the world's.
class HistoryWriter {
 public:
  // The voters are the first endpoints.
  HistoryWriter(ClientWorld& world, int voters, Histories& histories)
      : world_(world), voters_(voters), histories_(histories), calls_(world) {}

  // Finds where a new history forks, and sets up its authentication.
  void Begin();
  void Write(Revision count);
  void UseFirstVoterOnly() { voters_ = 1; }
  bool idle() const { return requests_.empty(); }
  const Status& last_status() const { return last_status_; }

 private:
  struct Request {
    api::Method method;
    std::string message;  // that of a transaction is made when it is sent
  };

  void Enqueue(api::Method method, std::string message);
  void SendFirst();
  void OnAnswer(const Status& status, const std::string& response);
  void Retry();
  int AnyVoter() { return static_cast<int>(world_.rng().Between(0, voters_ - 1)); }

  ClientWorld& world_;
  int voters_;
  Histories& histories_;
  UnaryCalls calls_;
  std::deque<Request> requests_;
  std::string root_token_;
  Status last_status_;
};

}  // namespace coppice::sim
