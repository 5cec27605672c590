#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/auth/access.h"
#include "common/io/loop.h"
#include "common/node/ports.h"

namespace coppice::node {

class MethodTable;
class StateAccess;

// EtcdRelay is an I/O loop's part in an attached cluster (ADR 0044). It hands requests to the
// leader's core loop, which sends them to etcd, and gives the responses this cluster's header. It
// also serves the coppice.Admin calls about the attachment. Thread: its I/O loop's.
class EtcdRelay {
 public:
  EtcdRelay(io::Loop& loop, StateAccess& state) : loop_(loop), state_(state) {}
  void Register(MethodTable& table);

  // Returns true, having failed `replier`, for a request that an attached cluster does not serve.
  static bool Refuse(const Facts& facts, api::Method method, api::Replier& replier);

  // Takes over a successful response in the client's place.
  using Then = std::function<void(std::string_view response, std::unique_ptr<api::Replier>)>;
  // The caller has checked the client's rights. A node that does not lead forwards the request.
  void Pass(const api::Request& request, std::unique_ptr<api::Replier> replier,
            Then then = nullptr);
  // Passes the request if the client has `right` on all keys of these leases. It asks etcd for the
  // keys, so it does not wait for the copy. Only at the leader.
  void PassIfPermitted(const api::Request& request, std::unique_ptr<api::Replier> replier,
                       auth::Right right, std::set<std::int64_t> leases);

 private:
  void Admin(const api::Request& request, std::unique_ptr<api::Replier> replier);
  // Sends `question` on behalf of `request`. `then` gets etcd's response as it is.
  void Ask(EtcdQuestion question, const api::Request& request,
           std::unique_ptr<api::Replier> replier, Then then);
  std::string WithOwnHeader(const api::Request& request, std::string_view response);

  io::Loop& loop_;
  StateAccess& state_;
};

}  // namespace coppice::node
