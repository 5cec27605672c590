#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string_view>
#include <vector>

#include "common/api/node.h"
#include "common/auth/access.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/node/ports.h"
#include "common/node/requests/pending_writes.h"
#include "common/node/services/method_table.h"

namespace coppice::node {

class StateAccess;

// EtcdRelay is an I/O loop's part in an attached cluster (ADR 0044). It hands requests to the
// leader's core loop, which sends them to etcd, and gives the responses this cluster's header. It
// also serves the coppice.Admin calls about the attachment. Thread: its I/O loop's.
class EtcdRelay final : private io::TurnTask {
 public:
  EtcdRelay(io::Loop& loop, int index, StateAccess& state, CorePort& core);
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
  void Answered(const std::vector<EtcdAnswer>& answers);
  bool idle() const { return pending_.size() == 0; }

 private:
  struct Pending {
    std::unique_ptr<api::Replier> replier;
    api::Request request;
    Then then;
    bool lookup = false;  // `then` gets the response to another request than the client's
  };

  void Admin(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void Respond(Pending pending, std::string_view response);
  void OnTurn(Time now) override;

  io::Loop& loop_;
  const int index_;
  StateAccess& state_;
  CorePort& core_;
  PendingRequests<Pending> pending_;
  std::vector<EtcdQuestion> questions_;
  io::Turns turns_;
};

}  // namespace coppice::node
