#include "common/node/services/lease_service.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/api/errors.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/namespace/rewrite.h"
#include "common/api/relayed.h"
#include "common/api/wire/encode.h"
#include "common/base/coding.h"
#include "common/base/mutant.h"
#include "common/compat/previous_release.h"
#include "common/mvcc/leases.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

constexpr std::int64_t kTtlMax = 9'000'000'000;  // etcd's
constexpr std::size_t kListedAtOnce = 1000;

void EncodeGrant(const api::ResponseHeader& header, const mvcc::CommandResult& result,
                 std::string& out) {
  const auto& lease = std::get<mvcc::LeaseResult>(result.value);
  api::EncodeLease(header, lease.id, lease.ttl, out);
}

// Linearizable, whatever the client asked for: other answers about leases do harm.
api::Request Strict(const api::Request& request) {
  api::Request strict = request;
  strict.consistency.mode =
      COPPICE_MUTANT(kRenewWithoutQuorum) ? ReadMode::kSerializable : ReadMode::kLinearizable;
  return strict;
}

api::ResponseHeader HeaderOf(const Facts& facts, const mvcc::ReadView& view) {
  return {facts.cluster_id, facts.node, view.revision, facts.term};
}

void AppendListedLease(std::int64_t id, std::string& response) {
  std::string status;
  PutIntField(status, 1, static_cast<std::uint64_t>(id));
  PutBytesField(response, 2, status);
}

// Appends the leases of a LeaseLeasesResponse.
mvcc::Error ListAll(const mvcc::ReadView& view, const auth::Access& access, mvcc::Effort& effort,
                    std::string& response) {
  const auth::LeaseKeys keys = mvcc::LeaseKeysOf(view);
  std::vector<mvcc::Lease> leases;
  std::int64_t next = 0;
  do {
    leases.clear();
    next = mvcc::ListLeases(view, next, kListedAtOnce, leases);
    for (const mvcc::Lease& lease : leases) {
      const mvcc::Error refusal = access.CheckLease(auth::Right::kRead, lease.id, keys);
      if (refusal != mvcc::Error::kNone) return refusal;
      AppendListedLease(lease.id, response);
    }
    effort.Copied(leases.size() * 12);
  } while (next != 0 && effort.Spend(static_cast<std::int64_t>(leases.size())));
  return mvcc::Error::kNone;
}

// As ListAll, for the leases that have keys, and all of them under `prefix`.
mvcc::Error ListInside(std::string_view prefix, const mvcc::ReadView& view,
                       const auth::Access& access, mvcc::Effort& effort, std::string& response) {
  constexpr std::int64_t kStepsPerLease = 8;  // a seek costs several times a step to the next key
  const auth::LeaseKeys keys = mvcc::LeaseKeysOf(view);
  const mvcc::KeyRange inside = api::KeysOfNamespace(prefix);
  mvcc::Error refusal = access.CheckUser();
  mvcc::VisitLeasesWithKeys(view, [&](std::int64_t id, std::string_view first) {
    if (first.starts_with(prefix) && !api::FindKeyOutside(inside, id, keys)) {
      refusal = access.CheckLease(auth::Right::kRead, id, keys);
      AppendListedLease(id, response);
      effort.Copied(12);
    }
    return refusal == mvcc::Error::kNone && effort.Spend(kStepsPerLease);
  });
  return refusal;
}

bool IsRootLogin(const auth::Access& access) {
  return access.user() != nullptr && access.unrestricted();
}

}  // namespace

void LeaseService::Register(MethodTable& table) {
  table.Add<&LeaseService::Grant>(api::Method::kLeaseGrant, *this);
  table.Add<&LeaseService::Revoke>(api::Method::kLeaseRevoke, *this);
  table.Add<&LeaseService::KeepAlive>(api::Method::kLeaseKeepAlive, *this, Runs::kAtLeader);
  table.Add<&LeaseService::TimeToLive>(api::Method::kLeaseTimeToLive, *this, Runs::kAtLeader);
  table.Add<&LeaseService::Leases>(api::Method::kLeaseLeases, *this);
}

// The entry has the final id and TTL: other nodes may have another election timeout.
void LeaseService::Grant(const api::Request& request, const pb::LeaseGrantRequest& parsed,
                         std::unique_ptr<api::Replier> replier) {
  if (parsed.ttl() > kTtlMax) {
    return replier->FailNotProposed(api::ToStatus(api::EtcdError::kLeaseTtlTooLarge));
  }
  mvcc::LeaseGrantOp op;
  op.id = parsed.id();
  op.ttl = std::max(parsed.ttl(), state_.limits().lease_ttl_min);
  mvcc::Lease taken;
  while (op.id == 0 || (parsed.id() == 0 && mvcc::FindLease(state_.view(), op.id, taken))) {
    // Lock keys are recognized by the ID's 16 hexadecimal digits (api::RangeDecidesOwnership).
    op.id = static_cast<std::int64_t>(rng_.Next() >> 1 | std::uint64_t{1} << 62);
  }
  state_.Write(request, op, EncodeGrant, std::move(replier));
}

void LeaseService::Revoke(const api::Request& request, const pb::LeaseRevokeRequest& parsed,
                          std::unique_ptr<api::Replier> replier) {
  state_.Write(request, mvcc::LeaseRevokeOp{.id = parsed.id()}, EncodeNoResult, std::move(replier));
}

void LeaseService::KeepAlive(const api::Request& request, const pb::LeaseKeepAliveRequest& parsed,
                             std::unique_ptr<api::Replier> replier) {
  AskLessor({std::move(replier), request, parsed.id(), false});
}

void LeaseService::TimeToLive(const api::Request& request, const pb::LeaseTimeToLiveRequest& parsed,
                              std::unique_ptr<api::Replier> replier) {
  AskLessor({std::move(replier), request, parsed.id(), parsed.keys()});
}

// It takes no read round, which would wait for the copy of etcd's keys. Asking etcd for them
// doubles a keep-alive's latency, so a recent copy may allow one if it has keys of the lease.
void LeaseService::AskEtcd(Pending pending) {
  constexpr Micros kCopyAgeMax = 15 * kSecond;
  const api::Request& request = pending.request;
  // A new leader may not have applied the last change to the rules yet.
  if (state_.view().term < state_.facts()->term)
    return state_.Park(request, std::move(pending.replier));
  const bool renews = request.method == api::Method::kLeaseKeepAlive;
  const auth::Right right = renews ? auth::Right::kWrite : auth::Right::kRead;
  std::set<std::int64_t> leases;
  const auto note = [&](std::int64_t id, auto, auto&) {
    if (renews || pending.keys) leases.insert(id);
    return false;
  };
  const mvcc::ReadView& view = state_.view();
  const auth::Access access = state_.AccessOf(view, request);
  const mvcc::Error refusal = access.CheckLease(right, pending.id, note);
  if (refusal != mvcc::Error::kNone) return state_.Refuse(refusal, request, *pending.replier);
  const bool recent = mvcc::IsReadable(view.attachment) && view.fresh_as_of != 0 &&
                      loop_.now() - view.fresh_as_of < kCopyAgeMax;
  if (renews && recent && !leases.empty()) {
    const auth::LeaseKeys keys = mvcc::LeaseKeysOf(view);
    std::string_view first;
    if (keys(pending.id, {}, first) &&
        access.CheckLease(right, pending.id, keys) == mvcc::Error::kNone)
      leases.clear();
  }
  state_.etcd().PassIfPermitted(request, std::move(pending.replier), right, std::move(leases));
}

// First a read round, then the lessor.
void LeaseService::AskLessor(Pending pending) {
  const api::Request request = pending.request;
  if (request.method == api::Method::kLeaseKeepAlive &&
      !state_.PermitLeases({&pending.id, 1}, request, pending.replier)) {
    return;
  }
  if (state_.facts()->attached) return AskEtcd(std::move(pending));
  Question ask = [this, request, id = pending.id, keys = pending.keys](
                     const mvcc::ReadView& view, std::unique_ptr<api::Replier> replier,
                     const api::Served& /*served*/) {
    const bool renew = request.method == api::Method::kLeaseKeepAlive;
    if (mvcc::IsAttached(view.attachment)) return AskEtcd({std::move(replier), request, id, keys});
    if (renew) {
      const mvcc::Error refusal = state_.AccessOf(view, request)
                                      .CheckLease(auth::Right::kWrite, id, mvcc::LeaseKeysOf(view));
      if (refusal != mvcc::Error::kNone) return state_.Refuse(refusal, request, *replier);
    }
    const LeaseQuestion question{{}, id, renew, view.fresh_as_of, request.deadline};
    auto answered = [this, id, keys](const LeaseAnswer& answer, const api::Request& original,
                                     std::unique_ptr<api::Replier> to) {
      Answered({std::move(to), original, id, keys}, answer);
    };
    state_.core().Call<LeaseAnswer>(question, request, std::move(replier), answered);
  };
  state_.Read(Strict(request), std::move(ask), std::move(pending.replier));
}

void LeaseService::Answered(Pending pending, const LeaseAnswer& answer) {
  if (answer.kind == LeaseAnswer::Kind::kAskAgain) {
    return state_.Retry(pending.request, std::move(pending.replier));
  }
  if (pending.request.method == api::Method::kLeaseTimeToLive) {
    return ReplyTimeToLive(std::move(pending), answer);
  }
  std::string bytes;  // a TTL of 0: the lease is gone
  const bool lives = answer.kind == LeaseAnswer::Kind::kLives;
  api::EncodeLease(HeaderOf(*state_.facts(), state_.view()), pending.id, lives ? answer.ttl : 0,
                   bytes);
  ReplyBytes(*pending.replier, bytes, ServedBy(*state_.facts()));
}

void LeaseService::ReplyTimeToLive(Pending pending, const LeaseAnswer& answer) {
  const bool lives = answer.kind == LeaseAnswer::Kind::kLives;
  std::string end;
  PutIntField(end, 2, static_cast<std::uint64_t>(pending.id));
  PutIntField(end, 3, static_cast<std::uint64_t>(lives ? answer.remaining : -1));
  PutIntField(end, 4, static_cast<std::uint64_t>(lives ? answer.ttl : 0));
  // A tenant's revocation waits for this answer, which must not queue behind long reads.
  const bool own = pending.request.principal.by == io::AuthenticatedBy::kCluster;
  const std::string_view scope =
      own ? api::LeaseScopeOf(pending.request.bytes) : std::string_view();
  if (!scope.empty()) {
    const auto outside = api::FindKeyOutside(api::KeysOfNamespace(scope), pending.id,
                                             mvcc::LeaseKeysOf(state_.view()));
    if (outside) PutBytesField(end, 5, *outside);
  }
  if (!lives || !pending.keys || !scope.empty()) {
    std::string bytes;
    api::EncodeHeaderOnly(HeaderOf(*state_.facts(), state_.view()), bytes);
    bytes += end;
    return ReplyBytes(*pending.replier, bytes, ServedBy(*state_.facts()));
  }
  // There may be any number of keys.
  Survey list = [end, id = pending.id, actor = ActorOf(pending.request)](
                    const mvcc::ReadView& view, const api::ResponseHeader& header,
                    mvcc::Effort& effort, std::string& response) {
    const mvcc::Error refusal = auth::Access::Of(view.rules.get(), actor)
                                    .CheckLease(auth::Right::kRead, id, mvcc::LeaseKeysOf(view));
    if (refusal != mvcc::Error::kNone) return refusal;
    api::EncodeHeaderOnly(header, response);
    response += end;
    mvcc::VisitLeaseKeys(view, id, [&](std::string_view key) {
      PutBytesField(response, 5, key);
      effort.Copied(key.size() + 2);
      return effort.Spend(1);
    });
    return mvcc::Error::kNone;
  };
  state_.Survey(pending.request, std::move(list), std::move(pending.replier));
}

void LeaseService::Leases(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  Question list = [this, request](const mvcc::ReadView& newest, std::unique_ptr<api::Replier> to,
                                  const api::Served& /*served*/) {
    // The copy of an attached etcd knows every lease that has a key.
    const std::string scope(api::LeaseScopeOf(request.bytes));
    const bool limited = !scope.empty() && !IsRootLogin(state_.AccessOf(newest, request));
    if (mvcc::IsAttached(newest.attachment) && !limited) return ListEtcds(request, std::move(to));
    Survey all = [actor = ActorOf(request), scope, limited](
                     const mvcc::ReadView& view, const api::ResponseHeader& header,
                     mvcc::Effort& effort, std::string& response) {
      const auth::Access access = auth::Access::Of(view.rules.get(), actor);
      api::EncodeHeaderOnly(header, response);
      if (!scope.empty()) response += compat::kLeaseScopeAck;
      return limited ? ListInside(scope, view, access, effort, response)
                     : ListAll(view, access, effort, response);
    };
    state_.Survey(request, std::move(all), std::move(to));
  };
  state_.Read(Strict(request), std::move(list), std::move(replier));
}

void LeaseService::ListEtcds(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  const auto check = [this, request](std::string_view response, std::unique_ptr<api::Replier> to) {
    const mvcc::ReadView& view = state_.view();
    const auth::Access& access = state_.AccessOf(view, request);
    const auth::LeaseKeys keys = mvcc::LeaseKeysOf(view);
    mvcc::Error refusal = mvcc::Error::kNone;
    VisitFields(response, [&](std::uint32_t field, std::uint64_t, std::string_view lease) {
      if (field != 2) return true;
      const auto id = static_cast<std::int64_t>(VarintFieldOf(lease, 1));
      refusal = access.CheckLease(auth::Right::kRead, id, keys);
      return refusal == mvcc::Error::kNone;
    });
    if (refusal != mvcc::Error::kNone) return state_.Refuse(refusal, request, *to);
    api::ResponseHeader header;
    const std::size_t header_size = api::ReadResponseHeader(request.method, response, header);
    const std::string_view ack =
        api::LeaseScopeOf(request.bytes).empty() ? std::string_view() : compat::kLeaseScopeAck;
    const std::string_view pieces[] = {response.substr(0, header_size), ack,
                                       response.substr(header_size)};
    to->Ok(pieces, ServedBy(*state_.facts()));
  };
  state_.etcd().Pass(request, std::move(replier), check);
}

mvcc::Actor LeaseService::ActorOf(const api::Request& request) {
  return state_.authenticator().ActorOf(state_.view().rules.get(), request.principal);
}

}  // namespace coppice::node
