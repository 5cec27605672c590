#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/base/status.h"

namespace coppice::api {

// OwnAnswers takes the answers to requests that a service makes of its own node (MakeOwnRequest).
// OnAnswer also follows if IsAwaited was false, but may then hide that a write was applied. It does
// not follow if Postpone returns true, after which this object may be gone.
class OwnAnswers : public FlowControl {
 public:
  // A response whole, or why there is none. May destroy this object.
  virtual void OnAnswer(const Status& status, std::string_view response) = 0;
  // Precedes an OnAnswer with a response.
  virtual void OnServed(const Served& /*served*/) {}

 protected:
  ~OwnAnswers() = default;
};

// Has the node serve `request` with these bytes, and gives `answers` the response: once, perhaps
// from within. `answers` must live until then. Thread: the node's loop's.
void MakeOwnRequest(Node& node, Request request, std::string bytes, OwnAnswers& answers);

}  // namespace coppice::api
