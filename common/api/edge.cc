#include "common/api/edge.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/identity.h"
#include "common/api/load/meter.h"
#include "common/api/metadata.h"
#include "common/api/namespace/confinement.h"
#include "common/api/own_writes.h"
#include "common/api/request_stream.h"
#include "common/api/traced_request.h"

namespace coppice::api {
namespace {

// Clients' own recipes release a lock or resign with DeleteRange or Txn.
bool MayCleanUp(Method method) {
  return method == Method::kLeaseRevoke || method == Method::kDeleteRange || method == Method::kTxn;
}

}  // namespace

// A unary method that goes to the node, with the calls that the node has not answered.
class Edge::Unary final : public rpc::CallHandler {
 public:
  Unary(Edge& edge, const MethodInfo& info) : edge_(edge), info_(info) {}
  ~Unary() override {
    if (timer_ != 0) edge_.loop_.Cancel(timer_);
  }

  void OnMessage(rpc::Call& call, std::string_view message) override;
  void OnDrained(rpc::Call& call) override {
    if (call.context != nullptr) static_cast<CallState*>(call.context)->OnDrained(call);
  }
  void OnDone(rpc::Call& call) override {
    if (call.context != nullptr) {
      static_cast<CallState*>(std::exchange(call.context, nullptr))->OnDone();
    }
  }

  void Expire(Time now);

 private:
  [[gnu::noinline]] void ServeInNamespace(rpc::Call& call, Request& request);
  void Refuse(rpc::Call& call, const Status& status) const;
  // Returns the request's replier, and points the request to that one's copy of its bytes.
  std::unique_ptr<Replier> Track(rpc::Call& call, Request& request);
  void ArmTimer();

  Edge& edge_;
  const MethodInfo& info_;
  PendingCalls pending_;
  io::Loop::TimerId timer_ = 0;
};

// A method with a handler of its own.
class Edge::Stream final : public rpc::CallHandler {
 public:
  Stream(Edge& edge, const MethodInfo& info, StreamHandler& handler)
      : edge_(edge), info_(info), handler_(handler) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    const ListenerDefault& listener = DefaultAt(edge_.options_.listener_defaults, call.listener());
    if (listener.has_namespace()) {
      if (const Status served = CheckServed(listener, info_); !served.ok())
        return call.Finish(served);
    }
    // Invalid metadata is refused even where the handler needs none of it.
    if (!info_.client_streams && call.metadata().any_key) {
      Consistency unused;
      const Status valid = ResolveCall(call.metadata(), listener, info_.method, message, unused);
      if (!valid.ok()) return call.Finish(valid);
    }
    const bool unary = !info_.client_streams && !info_.server_streams;  // it has no OnStart
    if (unary && !edge_.leader_.Add(call)) return;
    edge_.loop_.Doing({info_.name, message.size(), call.origin()});
    handler_.OnMessage(call, message);
  }
  void OnStart(rpc::Call& call) override {
    handler_.OnStart(call);
    edge_.leader_.Add(call);
  }
  void OnHalfClose(rpc::Call& call) override { handler_.OnHalfClose(call); }
  void OnDrained(rpc::Call& call) override { handler_.OnDrained(call); }
  void OnShutdown(rpc::Call& call) override { handler_.OnShutdown(call); }
  SharedBytes RestOfMessage(rpc::Call& call) override { return handler_.RestOfMessage(call); }
  void OnDone(rpc::Call& call) override {
    edge_.leader_.Remove(call);
    handler_.OnDone(call);
  }

 private:
  Edge& edge_;
  const MethodInfo& info_;
  StreamHandler& handler_;
};

// A stream whose messages are requests to the node.
class Edge::Exchange final : public rpc::CallHandler {
 public:
  Exchange(Edge& edge, const MethodInfo& info)
      : edge_(edge),
        context_{edge.metered_ ? *edge.metered_ : edge.node_, edge.loop_, edge.options_.observer,
                 info.timeout,
                 [&edge, &info](rpc::Call& call, std::string_view message, Request& out) {
                   return edge.MakeRequest(info, call, message, out);
                 }} {}

  void OnStart(rpc::Call& call) override {
    call.context = new RequestStream(context_, call);
    edge_.leader_.Add(call, /*keep_alive=*/true);
  }
  void OnMessage(rpc::Call& call, std::string_view message) override {
    static_cast<RequestStream*>(call.context)->OnMessage(message);
  }
  void OnDrained(rpc::Call& call) override {
    static_cast<RequestStream*>(call.context)->OnDrained();
  }
  void OnHalfClose(rpc::Call& call) override {
    static_cast<RequestStream*>(call.context)->OnHalfClose();
  }
  void OnShutdown(rpc::Call& call) override {
    static_cast<RequestStream*>(call.context)->Finish(ToStatus(EtcdError::kStopped));
  }
  void OnDone(rpc::Call& call) override {
    edge_.leader_.Remove(call);
    static_cast<RequestStream*>(std::exchange(call.context, nullptr))->OnDone();
  }

 private:
  Edge& edge_;
  const RequestStream::Context context_;
};

class Edge::Unbuilt final : public rpc::CallHandler {
 public:
  explicit Unbuilt(const MethodInfo& info) : info_(info) {}
  void OnStart(rpc::Call& call) override { call.Finish(NotImplemented(info_.path)); }
  void OnMessage(rpc::Call& call, std::string_view /*message*/) override {
    call.Finish(NotImplemented(info_.path));
  }

 private:
  const MethodInfo& info_;
};

Edge::Edge(Node& node, io::Loop& loop, EdgeOptions options, Meter* meter)
    : node_(node),
      meter_(meter),
      metered_(meter != nullptr ? std::make_unique<MeteredNode>(*meter, node) : nullptr),
      loop_(loop),
      options_(std::move(options)),
      leader_(loop, options_.election_timeout) {
  if (options_.tracer != nullptr) sampler_.emplace(options_.tracer->NewSampler());
}

Edge::~Edge() = default;

std::vector<rpc::MethodSpec> Edge::Methods(std::vector<StreamMethod> streams,
                                           const std::vector<StreamMethod>& more) {
  streams.insert(streams.end(), more.begin(), more.end());
  std::vector<rpc::MethodSpec> specs;
  for (const MethodInfo& info : api::Methods()) {
    const auto stream = std::find_if(streams.begin(), streams.end(), [&](const StreamMethod& each) {
      return each.method == info.method;
    });
    rpc::CallHandler* handler = nullptr;
    if (stream != streams.end()) {
      handler = others_.emplace_back(std::make_unique<Stream>(*this, info, *stream->handler)).get();
    } else if (node_.Serves(info.method) && info.client_streams) {
      handler = others_.emplace_back(std::make_unique<Exchange>(*this, info)).get();
    } else if (node_.Serves(info.method)) {
      handler = requests_.emplace_back(std::make_unique<Unary>(*this, info)).get();
    } else {
      handler = others_.emplace_back(std::make_unique<Unbuilt>(info)).get();
    }
    specs.push_back({std::string(info.path), info.client_streams, info.server_streams, handler});
    specs.back().blocks = info.method == Method::kLock || info.method == Method::kCampaign;
    specs.back().keeps_alive = info.method == Method::kLeaseKeepAlive;
    specs.back().cleans_up = MayCleanUp(info.method);
  }
  return specs;
}

void Edge::Expire(Time now) {
  for (const auto& method : requests_) method->Expire(now);
}

[[gnu::always_inline]] inline Status Edge::MakeRequest(const MethodInfo& info, rpc::Call& call,
                                                       std::string_view message,
                                                       Request& out) const {
  out.method = info.method;
  out.bytes = message;
  out.principal = PrincipalOf(call);
  out.origin = call.origin();
  loop_.Doing(ActivityOf(out));
  COPPICE_RETURN_IF_ERROR(CheckSize(info, message.size(), options_.limits));
  out.listener_default = &DefaultAt(options_.listener_defaults, call.listener());
  return ResolveCall(call.metadata(), *out.listener_default, info.method, message, out.consistency);
}

void Edge::Unary::OnMessage(rpc::Call& call, std::string_view message) {
  Request request;
  if (const Status status = edge_.MakeRequest(info_, call, message, request); !status.ok()) {
    return Refuse(call, status);
  }
  if (request.listener_default->has_namespace()) return ServeInNamespace(call, request);
  edge_.node_.Serve(request, Track(call, request));
}

// The consistency was chosen by the keys that the client sent. From here on, they are full keys.
void Edge::Unary::ServeInNamespace(rpc::Call& call, Request& request) {
  std::string bytes;
  if (const Status status = ConfineRequest(edge_.options_.limits, request, bytes); !status.ok()) {
    return Refuse(call, status);
  }
  edge_.node_.Serve(request, ConfineResponse(request, Track(call, request)));
}

void Edge::Unary::Refuse(rpc::Call& call, const Status& status) const {
  EdgeObserver* const observer = edge_.options_.observer;
  if (observer != nullptr) observer->OnAnswered(info_.method, status.code(), 0, nullptr);
  call.Finish(status);
}

[[gnu::always_inline]] inline std::unique_ptr<Replier> Edge::Unary::Track(rpc::Call& call,
                                                                          Request& request) {
  const EdgeOptions& options = edge_.options_;
  AwaitOwnRevisions(call, edge_.loop_.now(), request);
  const PendingCall::Context context{call, pending_, options.observer, info_.timeout, edge_.loop_};
  std::unique_ptr<Replier> pending = edge_.meter_ != nullptr
                                         ? edge_.meter_->Track(context, request)
                                         : std::make_unique<PendingCall>(context, request);
  if (timer_ == 0) ArmTimer();
  if (options.tracer != nullptr) {
    if (const auto parent = edge_.sampler_->Sample(call.metadata().traceparent())) {
      pending = TraceRequest(*options.tracer, *parent, request, std::move(pending));
    }
  }
  return pending;
}

// A slice of them, as other methods have theirs: the timer, whose time is then past, comes again in
// the next turn.
void Edge::Unary::Expire(Time now) {
  constexpr int kPerTurnMax = 200;
  for (int i = 0; i < kPerTurnMax && !pending_.empty(); ++i) {
    if (PendingCall::From(pending_.front()).due() > now) return;
    PendingCall::From(pending_.front()).Fail(ToStatus(EtcdError::kTimeout));
  }
}

// Armed for the oldest call; while calls come and go in time, it fires once per timeout.
void Edge::Unary::ArmTimer() {
  if (pending_.empty()) return;
  timer_ = edge_.loop_.RunAt(PendingCall::From(pending_.front()).due(), [this] {
    timer_ = 0;
    Expire(edge_.loop_.now());
    ArmTimer();
  });
}

}  // namespace coppice::api
