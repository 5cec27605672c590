#include "common/api/health.h"

#include <string>
#include <string_view>
#include <unordered_set>
#include <utility>

#include "common/api/errors.h"
#include "common/api/methods.h"
#include "common/api/wire/parse.h"
#include "etcd/health.pb.h"

namespace coppice::api {
namespace {

using grpc::health::v1::HealthCheckResponse;

bool Known(std::string_view service) {
  if (service.empty()) return true;
  for (const MethodInfo& info : Methods()) {
    if (info.path.substr(1, info.path.rfind('/') - 1) == service) return true;
  }
  return false;
}

void Send(rpc::Call& call, HealthCheckResponse::ServingStatus status) {
  HealthCheckResponse response;
  response.set_status(status);
  const std::string bytes = response.SerializeAsString();
  const std::string_view pieces[] = {bytes};
  call.Write(pieces);
}

HealthCheckResponse::ServingStatus StatusOf(bool serving) {
  return serving ? HealthCheckResponse::SERVING : HealthCheckResponse::NOT_SERVING;
}

}  // namespace

class Health::Check final : public StreamHandler {
 public:
  explicit Check(Health& health) : health_(health) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    grpc::health::v1::HealthCheckRequest request;
    if (const Status status = ParseMessage(message, request); !status.ok()) {
      return call.Finish(status);
    }
    const Service* const service = health_.Find(request.service());
    if (service == nullptr) {
      return call.Finish(MakeStatus(StatusCode::kNotFound, "unknown service"));
    }
    Send(call, StatusOf(service->serving()));
    call.Finish(OkStatus());
  }

 private:
  Health& health_;
};

// Streams stay open for as long as the client wants them.
class Health::Watch final : public StreamHandler {
 public:
  explicit Watch(Health& health) : health_(health) {}

  void OnMessage(rpc::Call& call, std::string_view message) override {
    grpc::health::v1::HealthCheckRequest request;
    if (const Status status = ParseMessage(message, request); !status.ok()) {
      return call.Finish(status);
    }
    Service* const service = health_.Find(request.service());
    if (service == nullptr) return Send(call, HealthCheckResponse::SERVICE_UNKNOWN);
    Update(*service);
    service->watchers.insert(&call);
    Send(call, StatusOf(service->reported));
  }
  void OnShutdown(rpc::Call& call) override { call.Finish(ToStatus(EtcdError::kStopped)); }
  void OnDone(rpc::Call& call) override {
    for (auto& [name, service] : health_.services_) service.watchers.erase(&call);
  }

  static void Update(Service& service) {
    const bool serving = service.serving();
    if (std::exchange(service.reported, serving) == serving) return;
    for (rpc::Call* call : service.watchers) Send(*call, StatusOf(serving));
  }

 private:
  Health& health_;
};

Health::Health(std::function<bool()> serving)
    : check_(std::make_unique<Check>(*this)), watch_(std::make_unique<Watch>(*this)) {
  AddService("", std::move(serving));
}
Health::~Health() = default;

void Health::AddService(const std::string& name, std::function<bool()> serving) {
  services_[name].serving = std::move(serving);
}

Health::Service* Health::Find(const std::string& name) {
  const auto found = services_.find(Known(name) ? "" : name);
  return found == services_.end() ? nullptr : &found->second;
}

StreamHandler& Health::check() {
  return *check_;
}
StreamHandler& Health::watch() {
  return *watch_;
}
void Health::Update() {
  for (auto& [name, service] : services_) {
    if (!service.watchers.empty()) Watch::Update(service);
  }
}

}  // namespace coppice::api
