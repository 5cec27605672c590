#pragma once

#include <functional>
#include <list>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/api/methods.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// UnaryCalls sends any number of calls at a time, each once. Destroying it cancels them.
// Thread: the world's.
class UnaryCalls {
 public:
  using Done = std::function<void(const Status& status, const std::string& response)>;

  explicit UnaryCalls(ClientWorld& world) : world_(world) {}

  void Send(int endpoint, api::Method method, std::string request, CallOptions options, Done done) {
    pending_.remove_if([](const Pending& each) { return each.call == nullptr; });
    Pending& pending = pending_.emplace_back();
    pending.done = std::move(done);
    options.path = api::FindMethod(method)->path;
    options.timeout = 2 * kSecond;
    pending.call = world_.Open(endpoint, options, pending);
    pending.call->Send(std::move(request));
    pending.call->HalfClose();
  }

 private:
  struct Pending final : CallEvents {
    void OnMessage(std::string_view message) override { response = message; }
    void OnEnd(const CallEnd& end) override {
      done(end.status, response);
      call.reset();
    }

    Done done;
    std::string response;
    std::unique_ptr<Call> call;
  };

  ClientWorld& world_;
  std::list<Pending> pending_;
};

}  // namespace coppice::sim
