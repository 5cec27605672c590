#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/base/status.h"

namespace coppice::api {

// OwnAnswers takes the answers to requests that a service makes of its own node (MakeOwnRequest).
class OwnAnswers {
 public:
  // A response whole, or why there is none. May destroy this object.
  virtual void OnAnswer(const Status& status, std::string_view response) = 0;
  // Precedes an OnAnswer with a response.
  virtual void OnServed(const Served& /*served*/) {}
  // As Replier's. OnAnswer follows also after false, but may then hide that a write was applied.
  virtual bool IsAwaited() const { return true; }
  // As Replier's. After true there is no OnAnswer, and this object may be gone.
  virtual bool Postpone(std::uint64_t /*bytes*/) { return false; }
  virtual Time ExtendDeadline() { return 0; }

 protected:
  ~OwnAnswers() = default;
};

// Has the node serve `request` with these bytes, and gives `answers` the response: once, perhaps
// from within. `answers` must live until then. Thread: the node's loop's.
void MakeOwnRequest(Node& node, Request request, std::string bytes, OwnAnswers& answers);

}  // namespace coppice::api
