#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/lock/steps.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {

// Release decides what one Unlock or Resign call asks of the store (ADR 0059). It gets the key's
// revisions, and deletes the key only if it is unchanged. A delete that is delayed beyond the end
// of its call thus spares a key that a later Lock or Campaign has returned. Every request is a
// write, so none waits for this node's store, and there are at most three.
//
// The driver sends request() and passes the response to Take, until kDone or until the caller has
// left. Pure. Thread: any.
class Release {
 public:
  enum class Step : std::uint8_t {
    kProbe,            // gets the revisions
    kDeleteUnchanged,  // compares both
    kDeleteUpdated,    // compares only the create revision, as the holder may keep writing
    kDeleteBlindly,    // compares nothing, as the caller may not read the key
    kDone,
  };
  // All that later decisions depend on.
  struct State {
    Step step = Step::kProbe;
    std::string key;
    std::optional<Revision> created;
    Revision modified = 0;
    auto operator<=>(const State&) const = default;
  };

  // Resign knows the key's create revision, and Unlock does not.
  Release(std::string key, std::optional<Revision> created)
      : state_{.key = std::move(key), .created = created} {}

  StepRequest request() const;
  Status Take(std::string_view response);
  // The request was refused for its caller. Returns whether there is another to try.
  bool TakeRefusal();

  const State& state() const { return state_; }
  const etcdserverpb::ResponseHeader& header() const { return header_; }  // in kDone

 private:
  State state_;
  etcdserverpb::ResponseHeader header_;
};

}  // namespace coppice::api
