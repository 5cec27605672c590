#include "common/api/namespace/tenant_gate.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/authenticator.h"
#include "common/api/errors.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/own_request.h"
#include "common/api/wire/parse.h"
#include "common/auth/change.h"
#include "common/base/coding.h"
#include "common/compat/previous_release.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

bool TenantNeedsRoot(const Request& request) {
  if (request.method == Method::kCompact) return !request.listener_default->allows_compaction;
  if (request.method != Method::kAlarm) return ClearanceOf(request.method) == Clearance::kRoot;
  etcdserverpb::AlarmRequest alarm;
  return !ParseMessage(request.bytes, alarm).ok() ||
         alarm.action() != etcdserverpb::AlarmRequest::GET;
}

Status TenantRefusal(Method method) {
  if (method == Method::kLeaseRevoke) return LeaseOutsideRefusal(method);
  return MakeStatus(
      StatusCode::kPermissionDenied,
      fmt::format("coppice: {} concerns the whole cluster, but this listener has a namespace; use "
                  "one without{}",
                  FindMethod(method)->name,
                  method == Method::kCompact ? ", or add compaction=allow to its URL" : ""));
}

// Returns a linearizable read on behalf of the client of `request`.
Request QuestionFor(const Request& request, Method method, const Principal& principal) {
  Request question;
  question.method = method;
  question.principal = principal;
  question.consistency.require_leader = request.consistency.require_leader;
  question.deadline = request.deadline;
  question.origin = request.origin;
  return question;
}

// `lease` is a LeaseTimeToLiveResponse. A malformed one counts as having a key outside.
bool HasOnlyKeysIn(std::string_view prefix, std::string_view lease) {
  return VisitFields(lease, [prefix](std::uint32_t field, std::uint64_t, std::string_view key) {
    return field != etcdserverpb::LeaseTimeToLiveResponse::kKeysFieldNumber ||
           key.starts_with(prefix);
  });
}

void ReplyWithScopedLeases(std::string_view list, const Served& served,
                           std::unique_ptr<Replier> replier) {
  WireReader reader(list);
  WireField field;
  reader.Next(field);
  const std::string_view header = list.substr(0, list.size() - reader.left());
  std::string_view leases = list.substr(header.size());
  if (leases.starts_with(compat::kLeaseScopeAck))
    leases.remove_prefix(compat::kLeaseScopeAck.size());
  const std::string_view pieces[] = {header, leases};
  replier->Ok(pieces, served);
}

void ReplyWithoutAuthors(std::string_view stamps, const Served& served, Replier& replier) {
  coppice::StampsResponse response;
  if (const Status status = ParseMessage(stamps, response); !status.ok()) {
    return replier.Fail(status);
  }
  response.set_authors_hidden(true);
  for (coppice::Stamp& stamp : *response.mutable_stamps()) {
    stamp.clear_user();
    stamp.clear_address();
    stamp.clear_lease_expired();
  }
  const std::string bytes = response.SerializeAsString();
  const std::string_view piece = bytes;
  replier.Ok({&piece, 1}, served);
}

// ScopedReplier adds the namespace to a request, and holds its new bytes until the reply.
class ScopedReplier final : public ForwardingReplier {
 public:
  ScopedReplier(Request& request, std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)), bytes_(request.bytes) {
    AddLeaseScope(request.method, request.listener_default->key_namespace, bytes_);
    request.bytes = bytes_;
  }

 private:
  std::string bytes_;
};

}  // namespace

// Inquiry holds a client's replier while the node has the gate's question, and then deletes itself.
// The question is awaited for as long as the client's request is.
class TenantGate::Inquiry final : public OwnAnswers {
 public:
  Inquiry(const TenantGate& gate, std::unique_ptr<Replier> replier, Then then)
      : gate_alive_(gate.alive_), replier_(std::move(replier)), then_(std::move(then)) {}

  bool IsAwaited() const override { return replier_->IsAwaited(); }
  bool Postpone(std::uint64_t bytes) override {
    if (!replier_->Postpone(bytes)) return false;
    delete this;
    return true;
  }
  void OnServed(const Served& served) override { served_ = served; }
  void OnAnswer(const Status& status, std::string_view response) override {
    const std::unique_ptr<Inquiry> self(this);
    if (!status.ok()) return replier_->FailNotProposed(status);
    if (gate_alive_.expired()) return replier_->FailNotProposed(ToStatus(EtcdError::kStopped));
    then_(response, served_, std::move(replier_));
  }

 private:
  const std::weak_ptr<char> gate_alive_;
  std::unique_ptr<Replier> replier_;
  Then then_;
  Served served_;
};

void TenantGate::Serve(const Request& request, std::unique_ptr<Replier> replier) {
  if (request.listener_default == nullptr || !request.listener_default->has_namespace()) {
    return node_.Serve(request, std::move(replier));
  }
  switch (request.method) {
    case Method::kLeaseKeepAlive:
    case Method::kLeaseRevoke: {
      Request scoped = request;
      replier = std::make_unique<ScopedReplier>(scoped, std::move(replier));
      if (request.method == Method::kLeaseRevoke) return Revoke(scoped, std::move(replier));
      return node_.Serve(scoped, std::move(replier));
    }
    case Method::kLeaseLeases:
      return ListLeases(request, std::move(replier));
    case Method::kStamps:
      return ReadStamps(request, std::move(replier));
    case Method::kUserGet:
    case Method::kRoleGet:
      return Require(Clearance::kUser, request, std::move(replier));
    default:
      if (TenantNeedsRoot(request)) return Require(Clearance::kRoot, request, std::move(replier));
      return node_.Serve(request, std::move(replier));
  }
}

// A revocation deletes keys, so it does not rely on the leader's own check alone: an attached
// leader has only a copy of the keys. The question is the cluster's own, because a user may revoke
// a lease whose keys it cannot read.
void TenantGate::Revoke(const Request& request, std::unique_ptr<Replier> replier) {
  if (IsLoggedInWith(Clearance::kRoot, request)) return node_.Serve(request, std::move(replier));
  etcdserverpb::LeaseRevokeRequest revoke;
  if (const Status status = ParseMessage(request.bytes, revoke); !status.ok()) {
    return replier->FailNotProposed(status);
  }
  etcdserverpb::LeaseTimeToLiveRequest lookup;
  lookup.set_id(revoke.id());
  lookup.set_keys(true);
  std::string bytes = lookup.SerializeAsString();
  PutBytesField(bytes, kLeaseScopeField, request.listener_default->key_namespace);
  Then check = [this, request](std::string_view lease, const Served&, std::unique_ptr<Replier> to) {
    const bool inside = HasOnlyKeysIn(request.listener_default->key_namespace, lease);
    Defer(std::move(to), [this, request, inside](std::unique_ptr<Replier> client) {
      if (inside) return node_.Serve(request, std::move(client));
      Require(Clearance::kRoot, request, std::move(client));
    });
  };
  Ask(QuestionFor(request, Method::kLeaseTimeToLive, kClusterPrincipal), std::move(bytes),
      std::move(replier), std::move(check));
}

void TenantGate::ListLeases(const Request& request, std::unique_ptr<Replier> replier) {
  if (IsLoggedInWith(Clearance::kRoot, request)) return node_.Serve(request, std::move(replier));
  std::string bytes;
  PutBytesField(bytes, kLeaseScopeField, request.listener_default->key_namespace);
  Ask(request, std::move(bytes), std::move(replier), ReplyWithScopedLeases);
}

// While authentication is on, the node that answers shows authors only to root.
void TenantGate::ReadStamps(const Request& request, std::unique_ptr<Replier> replier) {
  Then hide = [this](std::string_view stamps, const Served& served, std::unique_ptr<Replier> to) {
    if (auth::IsEnabled(authenticator()->rules())) return to->Ok({&stamps, 1}, served);
    ReplyWithoutAuthors(stamps, served, *to);
  };
  Ask(request, std::string(request.bytes), std::move(replier), std::move(hide));
}

// This node's rules may lack a new login. They are current once it has answered a linearizable
// read, and AuthStatus also rejects an invalid token.
void TenantGate::Require(Clearance clearance, const Request& request,
                         std::unique_ptr<Replier> replier) {
  const bool anonymous = request.principal.token.empty() && request.principal.name.empty();
  if (anonymous || IsLoggedInWith(clearance, request)) {
    return Decide(clearance, request, std::move(replier));
  }
  Then decide = [this, clearance, request](std::string_view, const Served&,
                                           std::unique_ptr<Replier> to) {
    Defer(std::move(to), [this, clearance, request](std::unique_ptr<Replier> client) {
      Decide(clearance, request, std::move(client));
    });
  };
  Ask(QuestionFor(request, Method::kAuthStatus, request.principal), {}, std::move(replier),
      std::move(decide));
}

void TenantGate::Decide(Clearance clearance, const Request& request,
                        std::unique_ptr<Replier> replier) {
  Authenticator& users = *authenticator();
  if (!auth::IsEnabled(users.rules())) {
    const Status refusal = TenantRefusal(request.method);
    const std::string& prefix = request.listener_default->key_namespace;
    users.Audit(ActivityOf(request), "a client of namespace " + auth::Quoted(prefix), refusal);
    return replier->FailNotProposed(refusal);
  }
  const mvcc::Error error =
      CheckClearance(users.AccessOf(users.rules(), request.principal), clearance);
  // A proxy without the key of a JWT leaves the check to its backend.
  if (error == mvcc::Error::kNone || error == mvcc::Error::kInvalidToken) {
    return node_.Serve(request, std::move(replier));
  }
  replier->FailNotProposed(users.Refuse(error, request.principal, ActivityOf(request)));
}

bool TenantGate::IsLoggedInWith(Clearance clearance, const Request& request) {
  Authenticator& users = *authenticator();
  const auth::Rules* const rules = users.rules();
  return auth::IsEnabled(rules) &&
         CheckClearance(users.AccessOf(rules, request.principal), clearance) == mvcc::Error::kNone;
}

void TenantGate::Ask(const Request& question, std::string bytes, std::unique_ptr<Replier> replier,
                     Then then) {
  MakeOwnRequest(node_, question, std::move(bytes),
                 *new Inquiry(*this, std::move(replier), std::move(then)));
}

void TenantGate::Defer(std::unique_ptr<Replier> replier, Step step) {
  deferred_.emplace_back(std::move(replier), std::move(step));
  turns_.Now();
}

void TenantGate::OnTurn(Time /*now*/) {
  for (auto& [replier, step] : std::exchange(deferred_, {})) step(std::move(replier));
}

}  // namespace coppice::api
