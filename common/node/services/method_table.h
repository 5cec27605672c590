#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <type_traits>
#include <utility>

#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/api/wire/parse.h"
#include "common/base/check.h"
#include "common/node/requests/state_access.h"
#include "etcd/rpc.pb.h"

namespace coppice::node {

namespace pb = etcdserverpb;

// Where a method's handler runs. A node that does not lead forwards a kAtLeader request. Most
// writes are kAnywhere, because StateAccess::Write forwards them after its own checks.
enum class Runs : std::uint8_t { kAnywhere, kAtLeader };

// MethodTable knows which member function of which service handles the requests of each method.
// Services fill it once; a look-up is an array access. Thread: its io loop's.
class MethodTable {
 public:
  //   table.Add<&KvService::Put>(api::Method::kPut, kv);
  // A handler may take the parsed request as its second of three arguments: a Protobuf message, or
  // the value of the service's `Parse(request)`. A node then also parses before it forwards.
  template <auto kHandler, typename Service>
  void Add(api::Method method, Service& service, Runs runs = Runs::kAnywhere) {
    Entry& entry = entries_[static_cast<std::size_t>(method)];
    COPPICE_CHECK(entry.handle == nullptr, "a method has one handler");
    entry = {&service, runs, [](void* of, Via via, const api::Request& request, To replier) {
               Invoke(kHandler, *static_cast<Service*>(of), via, request, std::move(replier));
             }};
  }

  bool Has(api::Method method) const {
    const auto number = static_cast<std::size_t>(method);
    return number < entries_.size() && entries_[number].handle != nullptr;
  }

  // A method without a handler is answered Unimplemented.
  void Handle(StateAccess& state, const api::Request& request,
              std::unique_ptr<api::Replier> replier) const {
    if (!Has(request.method)) {
      const api::MethodInfo* const info = api::FindMethod(request.method);
      return replier->FailNotProposed(
          api::NotImplemented(info == nullptr ? "this method" : info->path));
    }
    const Entry& entry = entries_[static_cast<std::size_t>(request.method)];
    const bool forwards = entry.runs == Runs::kAtLeader && !state.facts()->is_leader;
    entry.handle(entry.service, forwards ? &state : nullptr, request, std::move(replier));
  }

 private:
  using To = std::unique_ptr<api::Replier>;
  using Via = StateAccess*;  // forwards the request; null: it is handled here
  struct Entry {
    void* service = nullptr;
    Runs runs = Runs::kAnywhere;
    void (*handle)(void* of, Via via, const api::Request& request, To replier) = nullptr;
  };

  template <typename Service>
  static void Invoke(void (Service::*handler)(const api::Request&, To), Service& service, Via via,
                     const api::Request& request, To&& replier) {
    if (via != nullptr) return via->Forward(request, std::move(replier));
    (service.*handler)(request, std::move(replier));
  }
  template <typename Service, typename Parsed>
  static void Invoke(void (Service::*handler)(const api::Request&, Parsed&, To), Service& service,
                     Via via, const api::Request& request, To&& replier) {
    StatusOr<std::remove_const_t<Parsed>> parsed = std::remove_const_t<Parsed>();
    if constexpr (std::is_base_of_v<google::protobuf::MessageLite, Parsed>) {
      if (Status status = api::ParseMessage(request.bytes, *parsed); !status.ok()) parsed = status;
    } else {
      parsed = service.Parse(request);
    }
    if (!parsed.ok()) {
      const api::MethodInfo* const info = api::FindMethod(request.method);
      if (info != nullptr && info->writes) return replier->FailNotProposed(parsed.status());
      return replier->Fail(parsed.status());
    }
    if (via != nullptr) return via->Forward(request, std::move(replier));
    (service.*handler)(request, *parsed, std::move(replier));
  }

  std::array<Entry, api::kMethodsEnd> entries_;
};

}  // namespace coppice::node
