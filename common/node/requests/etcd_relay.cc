#include "common/node/requests/etcd_relay.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/relayed.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

// Returns what to do instead, or null if an attached cluster serves the method.
const char* InsteadWhileAttached(api::Method method) {
  using api::Method;
  if (method == Method::kSnapshot) return "it would lack the leases; take the backup from etcd";
  if (method >= Method::kReadLeaseAdd && method <= Method::kReadLeaseSetDuration) {
    return "read leases cannot hold back writes that go to etcd directly; cut over first";
  }
  const bool changes_rules = method >= Method::kAuthEnable &&
                             method <= Method::kRoleRevokePermission &&
                             api::FindMethod(method)->writes;
  return changes_rules ? "change users and roles in etcd" : nullptr;
}

template <typename Message>
StatusOr<std::string> EncodeAnew(std::string_view bytes) {
  // etcd would write a tenant's namespace, which is the last field, to its log.
  std::string scope;
  PutBytesField(scope, api::kLeaseScopeField, api::LeaseScopeOf(bytes));
  if (bytes.ends_with(scope)) bytes.remove_suffix(scope.size());
  Message message;
  COPPICE_RETURN_IF_ERROR(api::ParseMessage(bytes, message));
  return message.SerializeAsString();
}

// Parsers disagree about unusual encodings, such as overlong tags. etcd executes the request as
// root, so it must get the very one whose rights were checked here.
StatusOr<std::string> CanonicalRequest(const api::Request& request) {
  switch (request.method) {
    case api::Method::kPut:
      return EncodeAnew<pb::PutRequest>(request.bytes);
    case api::Method::kDeleteRange:
      return EncodeAnew<pb::DeleteRangeRequest>(request.bytes);
    case api::Method::kTxn:
      return EncodeAnew<pb::TxnRequest>(request.bytes);
    case api::Method::kCompact:
      return EncodeAnew<pb::CompactionRequest>(request.bytes);
    case api::Method::kLeaseGrant:
      return EncodeAnew<pb::LeaseGrantRequest>(request.bytes);
    case api::Method::kLeaseRevoke:
      return EncodeAnew<pb::LeaseRevokeRequest>(request.bytes);
    case api::Method::kLeaseKeepAlive:
      return EncodeAnew<pb::LeaseKeepAliveRequest>(request.bytes);
    case api::Method::kLeaseTimeToLive:
      return EncodeAnew<pb::LeaseTimeToLiveRequest>(request.bytes);
    case api::Method::kLeaseLeases:
      return std::string();
    case api::Method::kAuthenticate:
      return EncodeAnew<pb::AuthenticateRequest>(request.bytes);
    case api::Method::kAttachStatus:
    case api::Method::kAttachCutover:
      return std::string(request.bytes);
    default:
      return api::ToStatus(mvcc::Error::kAttached);
  }
}

// `lease` is a LeaseTimeToLiveResponse.
mvcc::Error CheckKeysOf(std::string_view lease, const auth::Access& access, auth::Right right) {
  std::vector<std::string_view> keys;
  const auto add = [&keys](std::uint32_t field, std::uint64_t, std::string_view key) {
    if (field == etcdserverpb::LeaseTimeToLiveResponse::kKeysFieldNumber) keys.push_back(key);
    return true;
  };
  if (!VisitFields(lease, add)) return mvcc::Error::kPermissionDenied;
  std::ranges::sort(keys);
  return access.CheckLease(right, 0, [&keys](auto, std::string_view from, std::string_view& key) {
    const auto at = std::ranges::lower_bound(keys, from);
    if (at != keys.end()) key = *at;
    return at != keys.end();
  });
}

}  // namespace

void EtcdRelay::Register(MethodTable& table) {
  table.Add<&EtcdRelay::Admin>(api::Method::kAttachStatus, *this, Runs::kAtLeader);
  table.Add<&EtcdRelay::Admin>(api::Method::kAttachCutover, *this, Runs::kAtLeader);
}

bool EtcdRelay::Refuse(const Facts& facts, api::Method method, api::Replier& replier) {
  const char* const instead = facts.attached ? InsteadWhileAttached(method) : nullptr;
  if (instead == nullptr) return false;
  replier.Fail(MakeStatus(StatusCode::kFailedPrecondition,
                          fmt::format("coppice: {} is not available while the cluster is attached "
                                      "to etcd: {}",
                                      api::FindMethod(method)->name, instead)));
  return true;
}

void EtcdRelay::Admin(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  Pass(request, std::move(replier));
}

void EtcdRelay::Pass(const api::Request& request, std::unique_ptr<api::Replier> replier,
                     Then then) {
  if (!state_.facts()->is_leader) return state_.Forward(request, std::move(replier));
  StatusOr<std::string> bytes = CanonicalRequest(request);
  if (!bytes.ok()) return replier->Fail(bytes.status());
  Then respond = [this, request, then = std::move(then)](std::string_view response,
                                                         std::unique_ptr<api::Replier> to) {
    const std::string own = WithOwnHeader(request, response);
    if (then) return then(own, std::move(to));
    ReplyBytes(*to, own, ServedBy(*state_.facts()));
  };
  auto ask = [this, request, respond = std::move(respond),
              bytes = *std::move(bytes)](std::unique_ptr<api::Replier> to) mutable {
    Ask({.method = request.method, .request = std::move(bytes)}, request, std::move(to),
        std::move(respond));
  };
  state_.StartUnlessCanceled(std::move(replier), std::move(ask));
}

void EtcdRelay::PassIfPermitted(const api::Request& request, std::unique_ptr<api::Replier> replier,
                                auth::Right right, std::set<std::int64_t> leases) {
  if (leases.empty()) return Pass(request, std::move(replier));
  etcdserverpb::LeaseTimeToLiveRequest lookup;
  lookup.set_id(leases.extract(leases.begin()).value());
  lookup.set_keys(true);
  Then check = [this, request, right, leases](std::string_view lease,
                                              std::unique_ptr<api::Replier> to) {
    const mvcc::Error refusal = CheckKeysOf(lease, state_.AccessOf(state_.view(), request), right);
    if (refusal != mvcc::Error::kNone) return state_.Refuse(refusal, request, *to);
    PassIfPermitted(request, std::move(to), right, leases);
  };
  Ask({.method = api::Method::kLeaseTimeToLive,
       .request = lookup.SerializeAsString(),
       .before_renewal = request.method == api::Method::kLeaseKeepAlive},
      request, std::move(replier), std::move(check));
}

void EtcdRelay::Ask(EtcdQuestion question, const api::Request& request,
                    std::unique_ptr<api::Replier> replier, Then then) {
  question.deadline = request.deadline;
  auto answered = [this, then = std::move(then)](const EtcdAnswer& answer,
                                                 const api::Request& original,
                                                 std::unique_ptr<api::Replier> to) {
    if (answer.again) return state_.Park(original, std::move(to));
    if (!answer.status.ok()) return to->Fail(answer.status);
    then(answer.response, std::move(to));
  };
  state_.core().Call<EtcdAnswer>(std::move(question), request, std::move(replier),
                                 std::move(answered));
}

// Clients such as Patroni compare the IDs and terms of all responses.
std::string EtcdRelay::WithOwnHeader(const api::Request& request, std::string_view response) {
  const Facts& facts = *state_.facts();
  api::ResponseHeader header;
  std::string own;
  if (const std::size_t size = api::ReadResponseHeader(request.method, response, header)) {
    response.remove_prefix(size);
    api::EncodeHeaderOnly({facts.cluster_id, facts.node, header.revision, facts.term}, own);
    state_.marks().revision.Raise(header.revision);
  }
  api::MarkSuccess(request.method, request.bytes, loop_, state_.marks());
  own += response;
  return own;
}

}  // namespace coppice::node
