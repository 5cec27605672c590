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

// Release decides what one Unlock or Resign call asks of the store (ADR 0059). It reads the key,
// and deletes it only if it is unchanged, or else tries again. A delete that is delayed beyond the
// end of its call thus spares a key that a later Lock or Campaign has returned.
//
// The driver sends request() and passes the response to Take, until kDone or until the caller has
// left. Pure. Thread: any.
class Release {
 public:
  enum class Step : std::uint8_t { kRead, kDelete, kDone };
  // All that later decisions depend on.
  struct State {
    Step step = Step::kRead;
    std::string key;
    std::optional<Revision> created;
    Revision modified = 0;  // 0: unknown, or the key is gone
    auto operator<=>(const State&) const = default;
  };

  // Resign knows the key's create revision, and Unlock does not.
  Release(std::string key, std::optional<Revision> created)
      : state_{.key = std::move(key), .created = created} {}

  StepRequest request() const;
  Status Take(std::string_view response);
  // In kRead: the read was refused. Unlock needs only the right to write.
  void SkipRead() { state_.step = Step::kDelete; }

  const State& state() const { return state_; }
  const etcdserverpb::ResponseHeader& header() const { return header_; }  // in kDone

 private:
  Revision ModRevisionIn(const etcdserverpb::RangeResponse& range) const;

  State state_;
  etcdserverpb::ResponseHeader header_;
};

}  // namespace coppice::api
