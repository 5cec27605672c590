#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/flow_control.h"
#include "common/api/own_revision.h"
#include "common/api/part_source.h"
#include "common/base/consistency.h"
#include "common/base/listener_default.h"
#include "common/base/shared_bytes.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/io/transport/envelope.h"
#include "common/trace/span_ref.h"

namespace coppice::api {

// Every RPC of etcd's services, gRPC's health service and Coppice's own, by the number that it has
// on the internal wire (frames' method field): numbers never change meaning. The path and the kind
// of each are in methods.h.
enum class Method : std::uint16_t {
  kUnknown = 0,
  kRange = 1,
  kPut = 2,
  kDeleteRange = 3,
  kTxn = 4,
  kCompact = 5,
  kRangeStream = 6,
  kWatch = 8,
  kMemberList = 16,
  kMemberAdd = 17,
  kMemberRemove = 18,
  kMemberUpdate = 19,
  kMemberPromote = 20,
  kMemberStart = 21,    // between nodes alone: a voter that was added starts (node::ClusterService)
  kMemberReplace = 22,  // between nodes alone: a voter that lost its data asks for a new member
  kAlarm = 32,
  kStatus = 33,
  kDefragment = 34,
  kHash = 35,
  kHashKv = 36,
  kMoveLeader = 37,
  kDowngrade = 38,
  kSnapshot = 39,
  kState = 40,  // between nodes alone: a part of the whole state (node::StateSender)
  kLeaseGrant = 48,
  kLeaseRevoke = 49,
  kLeaseTimeToLive = 50,
  kLeaseLeases = 51,
  kLeaseKeepAlive = 52,
  kAuthEnable = 64,
  kAuthDisable = 65,
  kAuthStatus = 66,
  kAuthenticate = 67,
  kUserAdd = 68,
  kUserGet = 69,
  kUserList = 70,
  kUserDelete = 71,
  kUserChangePassword = 72,
  kUserGrantRole = 73,
  kUserRevokeRole = 74,
  kRoleAdd = 75,
  kRoleGet = 76,
  kRoleList = 77,
  kRoleDelete = 78,
  kRoleGrantPermission = 79,
  kRoleRevokePermission = 80,
  kSessionsUsed = 81,  // between nodes alone: simple tokens in use (Authenticator)
  kLock = 96,
  kUnlock = 97,
  kCampaign = 98,
  kProclaim = 99,
  kLeader = 100,
  kObserve = 101,
  kResign = 102,
  kHealthCheck = 120,
  kHealthWatch = 121,
  kClusterStatus = 128,  // coppice.Admin: all tiers at a glance
  kReadLeaseAdd = 129,
  kReadLeaseRemove = 130,
  kReadLeaseSetDuration = 131,
  kReadLeaseList = 132,
  kAttachStatus = 133,
  kAttachCutover = 134,
  kTop = 135,
  kKeyUsage = 136,
  kRevisionAt = 137,
  kStamps = 138,
};
constexpr std::size_t kMethodsEnd = static_cast<std::size_t>(Method::kStamps) + 1;

// Who asks, and how that is known. With neither a token nor a name the caller is anonymous.
struct Principal {
  std::string_view token{};  // as the client sent it; it takes precedence over a certificate
  std::string_view name{};
  io::AuthenticatedBy by = io::AuthenticatedBy::kNone;
  std::uint64_t epoch = 0;  // of the login, with AuthenticatedBy::kToken
  bool operator==(const Principal&) const = default;
};
// Of requests that a node makes for itself. It passes every check.
constexpr Principal kClusterPrincipal{.by = io::AuthenticatedBy::kCluster};

class Authenticator;

// A unary request, wherever it came in: gRPC edge or internal transport.
struct Request {
  Method method = Method::kUnknown;
  // The client's own protobuf. This and the principal's strings are valid until the reply is given.
  std::string_view bytes;
  Principal principal;
  Consistency consistency;
  Time deadline = kNever;  // local clock
  std::uint8_t hops = 0;   // forwards so far; refused above 4
  // A proxy's own: the request is a read, and counts as one against what a node takes at a time.
  bool counts_as_read = false;
  // A ReadIndex round has completed at this node since the request arrived, so a refusal is final.
  bool rules_confirmed = false;
  // A proxy's own: a backend has `own` already, so the read is not expected to wait.
  bool own_reached = false;
  ReadPacing pacing{};
  io::Origin origin;
  io::Origin first_origin{};  // of a forwarded write, at the first node; port 0: unknown
  trace::SpanRef span;        // null unless the request is traced
  // Of the listener that the client is connected to; null if another node sent the request.
  const ListenerDefault* listener_default = nullptr;
  // The OwnRevisions of a weak read's connection when the read arrived. They are not forwarded.
  OwnRevision own{};        // the read waits for it
  OwnRevision seen{};       // a proxy repeats the read if the answer is older
  Revision last_write = 0;  // the read never gives up on it

  const io::Origin& client() const { return origin.port != 0 ? origin : first_origin; }
  std::size_t viewed_bytes() const {
    return bytes.size() + principal.token.size() + principal.name.size();
  }
  // Copies all that the views point to, which is `viewed_bytes`, and points them to the copy.
  void CopyTo(char* memory);
  void CopyTo(std::string& memory);
  // Points the views to such a copy, whose memory has moved.
  void PointTo(const char* copy);
};

// Where the answer goes. Exactly one of Ok, Parts or Fail is called, once, on the request's loop.
// Holding one past the client's cancellation is harmless: the answer is dropped.
class Replier : public FlowControl {
 public:
  virtual ~Replier() = default;
  // The response message is the concatenation of `pieces`.
  virtual void Ok(std::span<const std::string_view> pieces, const Served& served) = 0;
  virtual void Fail(const Status& status) = 0;
  // A response of `total` bytes, which the client's pace draws out of `source`.
  virtual void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) = 0;
  // The mutation was certainly not proposed: it may be sent elsewhere. Otherwise as Fail.
  virtual void FailNotProposed(const Status& status) = 0;
};

// ForwardingReplier is the base of every replier that wraps another. It passes all calls on, so a
// wrapper overrides only those that it observes.
class ForwardingReplier : public Replier {
 public:
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    replier_->Ok(pieces, served);
  }
  void Fail(const Status& status) override { replier_->Fail(status); }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    replier_->Parts(total, std::move(source));
  }
  void FailNotProposed(const Status& status) override { replier_->FailNotProposed(status); }

 protected:
  explicit ForwardingReplier(std::unique_ptr<Replier> replier) : replier_(std::move(replier)) {
    caller_ = replier_.get();
  }

  std::unique_ptr<Replier> replier_;
};

// What a tier does with requests: voters and learners serve them from the store or forward them,
// proxies route them. One per io loop; all calls on that loop.
class Node {
 public:
  virtual ~Node() = default;
  virtual void Serve(const Request& request, std::unique_ptr<Replier> replier) = 0;
  // Whether requests of this method have a handler; by default all that go to a node. Clients hear
  // Unimplemented of the others.
  virtual bool Serves(Method method) const;
  // Null for a node that has no rules, to which callers are passed on as they are.
  virtual Authenticator* authenticator() { return nullptr; }
};

}  // namespace coppice::api
