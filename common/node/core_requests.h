#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "common/api/node.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registration.h"

// The messages of a CoreChannel. A request with a CallId gets at most one reply, which repeats it.
namespace coppice::node {

struct CallId {
  int loop = 0;             // the I/O loop that waits
  std::uint64_t token = 0;  // in its table of calls
};

// LeaseQuestion is a keep-alive or a TimeToLive request for the leader's voter::Lessor.
struct LeaseQuestion {
  CallId call{};
  std::int64_t id = 0;  // of the lease
  bool renew = false;   // else: how much time does it have?
  // A quorum has confirmed who leads in a read round that began then, and what had been committed
  // by then is applied here.
  Time confirmed_at = 0;
  Time deadline = kNever;  // nobody waits for the answer any more
};

struct LeaseAnswer {
  enum class Kind : std::uint8_t {
    kLives,
    kGone,      // or never was
    kAskAgain,  // whoever leads, after another round
  };
  CallId call{};
  Kind kind = Kind::kAskAgain;
  std::int64_t ttl = 0;        // seconds, here and below; of a lease that lives
  std::int64_t remaining = 0;  // at least 1
};

// The member ID under which an attached cluster repeats etcd's alarms.
constexpr NodeId kEtcdAlarmId{0xe7cd};

// EtcdQuestion is a request that the leader's core loop passes to the attached etcd, or one of the
// coppice.Admin calls about it.
struct EtcdQuestion {
  CallId call{};
  api::Method method = api::Method::kUnknown;
  std::string request{};
  Time deadline = kNever;
  // A lookup of a lease's keys, to check rights before a keep-alive. No client sees its answer.
  bool before_renewal = false;

  bool renews() const { return before_renewal || method == api::Method::kLeaseKeepAlive; }
};

struct EtcdAnswer {
  CallId call{};
  bool again = false;  // nothing was changed, and the request is to be served anew a little later
  Status status{};
  std::string response{};
};

struct MemberQuestion {
  CallId call{};
  replica::MemberChange change{};
};
struct MemberAnswer {
  CallId call{};
  Status status{};                // not OK: nothing was changed, or the outcome is unknown
  bool not_leader = false;        // nothing was: the leader is to be asked
  NodeId member{};                // that the change was about
  replica::Membership members{};  // from now on
};

// The effects of these two show in the facts.
struct TransferLeadership {
  NodeId to;
};
struct SetDowngrade {
  MinorVersion target = 0;  // 0 cancels the downgrade
};

struct SessionsInUse {
  std::vector<std::uint64_t> sessions;  // of simple tokens, for the next tick
};

// These two concern the local store, and get a Completion.
struct DefragmentStore {
  CallId call{};
};
struct AwaitErased {  // completes when the rows that compactions have released are gone
  CallId call{};
};
struct Completion {
  CallId call{};
  Status status{};
};

using CoreRequest =
    std::variant<LeaseQuestion, MemberQuestion, EtcdQuestion, TransferLeadership, SetDowngrade,
                 SessionsInUse, replica::RenewBundle, DefragmentStore, AwaitErased>;
using CoreReply = std::variant<LeaseAnswer, MemberAnswer, EtcdAnswer, Completion>;

inline CallId CallOf(const CoreReply& reply) {
  return std::visit([](const auto& each) { return each.call; }, reply);
}

}  // namespace coppice::node
