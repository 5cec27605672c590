#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "common/api/methods.h"
#include "common/api/node.h"
#include "common/io/loop.h"
#include "common/io/turns.h"

namespace coppice::api {

// TenantGate gives the clients of a listener with a namespace the rights of an ordinary user of
// that prefix, also while authentication is off (ADR 0062). A root login, and the requests of other
// listeners, pass unchanged. It decides before the node sees a request, and asks the cluster what
// it needs to know with ordinary reads. Thread: the loop's. The node may hold repliers longer than
// this lives.
class TenantGate final : public Node, private io::TurnTask {
 public:
  // `node` has an authenticator.
  TenantGate(Node& node, io::Loop& loop) : node_(node), turns_(loop, *this) {}

  // The request already names full keys.
  void Serve(const Request& request, std::unique_ptr<Replier> replier) override;
  bool Serves(Method method) const override { return node_.Serves(method); }
  Authenticator* authenticator() override { return node_.authenticator(); }

 private:
  class Inquiry;
  // Takes a successful response, and the client's replier.
  using Then =
      absl::AnyInvocable<void(std::string_view response, const Served&, std::unique_ptr<Replier>)>;
  using Step = absl::AnyInvocable<void(std::unique_ptr<Replier>)>;

  void Revoke(const Request& request, std::unique_ptr<Replier> replier);
  void ListLeases(const Request& request, std::unique_ptr<Replier> replier);
  void ReadStamps(const Request& request, std::unique_ptr<Replier> replier);
  // Passes the request on if authentication is on and its caller has the clearance.
  void Require(Clearance clearance, const Request& request, std::unique_ptr<Replier> replier);
  void Decide(Clearance clearance, const Request& request, std::unique_ptr<Replier> replier);
  bool IsLoggedInWith(Clearance clearance, const Request& request);
  // Sends `question` with these bytes to the node. If that fails, so does the client's request.
  void Ask(const Request& question, std::string bytes, std::unique_ptr<Replier> replier, Then then);
  // Runs `step` at the end of the turn, because a node takes no request while it answers one.
  void Defer(std::unique_ptr<Replier> replier, Step step);
  void OnTurn(Time now) override;

  Node& node_;
  io::Turns turns_;
  std::vector<std::pair<std::unique_ptr<Replier>, Step>> deferred_;
  const std::shared_ptr<char> alive_ = std::make_shared<char>();
};

}  // namespace coppice::api
