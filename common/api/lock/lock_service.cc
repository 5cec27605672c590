#include "common/api/lock/lock_service.h"

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/lock/contender.h"
#include "common/api/lock/observer.h"
#include "common/api/lock/releaser.h"
#include "common/api/lock/steps.h"
#include "common/api/metadata.h"
#include "common/api/methods.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/own_request.h"
#include "common/api/own_writes.h"
#include "common/api/wire/parse.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"

namespace coppice::api {
namespace {

Status NotLeader() {
  return MakeStatus(StatusCode::kUnknown, "election: not leader");
}

void EncodeLocked(const etcdserverpb::ResponseHeader& header, const Place& place,
                  std::string& out) {
  v3lockpb::LockResponse response;
  *response.mutable_header() = header;
  response.set_key(place.key);
  response.AppendToString(&out);
}

void EncodeElected(const etcdserverpb::ResponseHeader& header, const Place& place,
                   std::string& out) {
  v3electionpb::CampaignResponse response;
  *response.mutable_header() = header;
  v3electionpb::LeaderKey& leader = *response.mutable_leader();
  leader.set_name(place.name);
  leader.set_key(place.key);
  leader.set_rev(place.revision);
  leader.set_lease(place.lease);
  response.AppendToString(&out);
}

// Parses a request, and gives it the full name or key. An empty key stays empty, and is refused.
template <typename Request>
Status ParseInNamespace(std::string_view message, const std::string& prefix, Request& out) {
  COPPICE_RETURN_IF_ERROR(ParseMessage(message, out));
  if constexpr (requires { out.name(); }) {
    out.mutable_name()->insert(0, prefix);
  } else if constexpr (requires { out.key(); }) {
    if (!out.key().empty()) out.mutable_key()->insert(0, prefix);
  } else {
    if (!out.leader().key().empty()) out.mutable_leader()->mutable_key()->insert(0, prefix);
  }
  return OkStatus();
}

Bid BidOf(const v3lockpb::LockRequest& request) {
  return {request.name(), request.lease(), std::nullopt};
}
Bid BidOf(const v3electionpb::CampaignRequest& request) {
  return {request.name(), request.lease(), request.value()};
}

// A proclamation or resignation that does not say whose it is, in etcd's words.
template <typename Request>
Status CheckLeader(const Request& request) {
  if (!request.has_leader()) {
    return MakeStatus(StatusCode::kUnknown, "\"leader\" field must be provided");
  }
  return request.leader().key().empty() ? ToStatus(EtcdError::kEmptyKey) : OkStatus();
}

StatusOr<Release> ReleaseOf(const v3lockpb::UnlockRequest& request) {
  return Release(request.key(), std::nullopt);
}
StatusOr<Release> ReleaseOf(const v3electionpb::ResignRequest& request) {
  COPPICE_RETURN_IF_ERROR(CheckLeader(request));
  return Release(request.leader().key(), request.leader().rev());
}

// Unlock and Resign.
template <typename Request>
class ReleaseHandler final : public StreamHandler {
 public:
  explicit ReleaseHandler(Arena& arena) : arena_(arena) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    Request request;
    if (const Status status = ParseInNamespace(message, arena_.NamespaceOf(call), request);
        !status.ok()) {
      return call.Finish(status);
    }
    StatusOr<Release> release = ReleaseOf(request);
    if (!release.ok()) return call.Finish(release.status());
    auto* const releaser = new Releaser(arena_, call, std::move(*release));
    call.context = releaser;
    releaser->Begin();
  }
  void OnDone(rpc::Call& call) override {
    if (call.context == nullptr) return;
    static_cast<Releaser*>(std::exchange(call.context, nullptr))->OnDone();
  }

 private:
  Arena& arena_;
};

// --- Calls that are one request to the node: what it is, and what its response says.

struct Translation {
  Method method;
  Status (*ask)(std::string_view message, const std::string& prefix, std::string& request);
  Status (*answer)(std::string_view response, std::size_t prefix_bytes, std::string& out);
};

constexpr Translation kProclaim = {
    Method::kTxn,
    [](std::string_view message, const std::string& prefix, std::string& request) {
      v3electionpb::ProclaimRequest proclaim;
      COPPICE_RETURN_IF_ERROR(ParseInNamespace(message, prefix, proclaim));
      COPPICE_RETURN_IF_ERROR(CheckLeader(proclaim));
      etcdserverpb::TxnRequest txn;
      RequireCreatedAt(txn, proclaim.leader().key(), proclaim.leader().rev());
      auto& put = *txn.add_success()->mutable_request_put();
      put.set_key(proclaim.leader().key());
      put.set_value(proclaim.value());
      put.set_lease(proclaim.leader().lease());
      request = txn.SerializeAsString();
      AddLeaseScope(Method::kTxn, prefix, request);
      return OkStatus();
    },
    [](std::string_view response, std::size_t /*prefix_bytes*/, std::string& out) {
      etcdserverpb::TxnResponse done;
      COPPICE_RETURN_IF_ERROR(ParseMessage(response, done));
      if (!done.succeeded()) return NotLeader();
      v3electionpb::ProclaimResponse proclaimed;
      *proclaimed.mutable_header() = done.header();
      out = proclaimed.SerializeAsString();
      return OkStatus();
    }};

constexpr Translation kLeader = {
    Method::kRange,
    [](std::string_view message, const std::string& prefix, std::string& request) {
      v3electionpb::LeaderRequest leader;
      COPPICE_RETURN_IF_ERROR(ParseInNamespace(message, prefix, leader));
      request = OldestBelow(leader.name()).SerializeAsString();
      return OkStatus();
    },
    [](std::string_view response, std::size_t prefix_bytes, std::string& out) {
      etcdserverpb::RangeResponse found;
      COPPICE_RETURN_IF_ERROR(ParseMessage(response, found));
      if (found.kvs_size() == 0) return MakeStatus(StatusCode::kUnknown, "election: no leader");
      v3electionpb::LeaderResponse leader;
      *leader.mutable_header() = found.header();
      *leader.mutable_kv() = found.kvs(0);
      leader.mutable_kv()->mutable_key()->erase(0, prefix_bytes);
      out = leader.SerializeAsString();
      return OkStatus();
    }};

}  // namespace

// Lock and Campaign.
template <typename Request>
class LockService::Contest final : public StreamHandler {
 public:
  Contest(Arena& arena, Contender::Encode encode) : arena_(arena), encode_(encode) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    Request request;
    if (const Status status = ParseInNamespace(message, arena_.NamespaceOf(call), request);
        !status.ok()) {
      return call.Finish(status);
    }
    auto* const contender = new Contender(arena_, call, BidOf(request), encode_);
    call.context = contender;
    contender->Begin();
  }
  void OnShutdown(rpc::Call& call) override { call.Finish(ToStatus(EtcdError::kStopped)); }
  void OnDone(rpc::Call& call) override {
    if (call.context == nullptr) return;
    static_cast<Contender*>(std::exchange(call.context, nullptr))->OnDone();
  }

 private:
  Arena& arena_;
  const Contender::Encode encode_;
};

class LockService::Exchange final : public StreamHandler {
 public:
  Exchange(Arena& arena, const Translation& translation)
      : arena_(arena), translation_(translation) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    const ListenerDefault& listener = DefaultAt(arena_.listener_defaults, call.listener());
    const std::string& prefix = listener.key_namespace;
    std::string request;
    Consistency wanted;
    Status status = translation_.ask(message, prefix, request);
    if (status.ok()) {
      status = ResolveCall(call.metadata(), listener, translation_.method, request, wanted);
    }
    if (!status.ok()) return call.Finish(status);
    auto* const waiting = new Waiting(call, translation_, prefix.size());
    call.context = waiting;
    Request asked;  // linearizable, because it decides who leads
    asked.method = translation_.method;
    asked.consistency.min_revision = wanted.min_revision;
    asked.consistency.session_cluster = wanted.session_cluster;
    asked.principal = PrincipalOf(call);
    asked.origin = call.origin();
    asked.deadline = std::min(call.deadline(), arena_.loop.now() + kDefaultTimeout);
    MakeOwnRequest(arena_.node, asked, std::move(request), *waiting);
  }
  void OnDone(rpc::Call& call) override {
    if (call.context != nullptr) static_cast<Waiting*>(call.context)->call = nullptr;
  }

 private:
  struct Waiting final : OwnAnswers {
    Waiting(rpc::Call& its_call, const Translation& its_translation, std::size_t its_prefix_bytes)
        : call(&its_call), translation(its_translation), prefix_bytes(its_prefix_bytes) {}

    bool IsAwaited() const override { return call != nullptr; }
    void OnAnswer(const Status& status, std::string_view response) override {
      std::string out;
      const Status done = status.ok() ? translation.answer(response, prefix_bytes, out) : status;
      if (call != nullptr) {
        call->context = nullptr;
        const std::string_view piece = out;
        if (status.ok() && translation.method != Method::kRange) {
          RaiseWriteRevision(*call, translation.method, response);
        }
        if (done.ok()) call->Write({&piece, 1});
        call->Finish(LockStatusOf(done));
      }
      delete this;
    }

    rpc::Call* call;  // null once it is over
    const Translation& translation;
    const std::size_t prefix_bytes;
  };

  Arena& arena_;
  const Translation& translation_;
};

class LockService::Observe final : public StreamHandler {
 public:
  explicit Observe(Arena& arena) : arena_(arena) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    v3electionpb::LeaderRequest request;
    if (const Status status = ParseInNamespace(message, arena_.NamespaceOf(call), request);
        !status.ok()) {
      return call.Finish(status);
    }
    auto* const observer = new Observer(arena_, call, request.name());
    call.context = observer;
    observer->Begin();
  }
  void OnDrained(rpc::Call& call) override {
    if (call.context != nullptr) static_cast<Observer*>(call.context)->OnDrained();
  }
  void OnShutdown(rpc::Call& call) override { call.Finish(ToStatus(EtcdError::kStopped)); }
  void OnDone(rpc::Call& call) override {
    if (call.context == nullptr) return;
    static_cast<Observer*>(std::exchange(call.context, nullptr))->OnDone();
  }

 private:
  Arena& arena_;
};

LockService::LockService(Arena arena) : arena_(std::move(arena)) {
  const auto add = [this](Method method, std::unique_ptr<StreamHandler> handler) {
    handlers_.emplace_back(method, std::move(handler));
  };
  add(Method::kLock, std::make_unique<Contest<v3lockpb::LockRequest>>(arena_, EncodeLocked));
  add(Method::kUnlock, std::make_unique<ReleaseHandler<v3lockpb::UnlockRequest>>(arena_));
  add(Method::kCampaign,
      std::make_unique<Contest<v3electionpb::CampaignRequest>>(arena_, EncodeElected));
  add(Method::kProclaim, std::make_unique<Exchange>(arena_, kProclaim));
  add(Method::kLeader, std::make_unique<Exchange>(arena_, kLeader));
  add(Method::kObserve, std::make_unique<Observe>(arena_));
  add(Method::kResign, std::make_unique<ReleaseHandler<v3electionpb::ResignRequest>>(arena_));
}

LockService::~LockService() = default;

std::vector<StreamMethod> LockService::methods() const {
  std::vector<StreamMethod> methods;
  for (const auto& [method, handler] : handlers_) methods.push_back({method, handler.get()});
  return methods;
}

}  // namespace coppice::api
