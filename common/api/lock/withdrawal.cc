#include "common/api/lock/withdrawal.h"

#include <memory>
#include <utility>

#include "common/api/errors.h"
#include "common/api/lock/arena.h"
#include "common/api/methods.h"
#include "common/api/own_request.h"

namespace coppice::api {
namespace {

constexpr Micros kWithdrawalPause = 500 * kMillisecond;

// Withdrawal is owned by its request while that is in flight, and by a timer before each attempt.
class Withdrawal final : public OwnAnswers {
 public:
  Withdrawal(io::Loop& loop, Node& node, StepRequest request)
      : loop_(loop), node_(node), request_(std::move(request)) {}

  static void SendAfter(Micros delay, std::unique_ptr<Withdrawal> self) {
    io::Loop& loop = self->loop_;
    loop.RunAt(loop.now() + delay, [self = std::move(self)]() mutable { Send(std::move(self)); });
  }

  static void Send(std::unique_ptr<Withdrawal> owned) {
    Withdrawal& self = *owned.release();
    Request request;
    request.method = self.request_.method;
    request.principal = kClusterPrincipal;
    request.deadline = self.loop_.now() + kDefaultTimeout;
    MakeOwnRequest(self.node_, request, self.request_.bytes, self);
  }

  void OnAnswer(const Status& status, std::string_view /*response*/) override {
    std::unique_ptr<Withdrawal> self(this);
    // It is refused if it was proposed just before authentication was enabled.
    if (!IsTransient(status) && !IsAuthRefusal(status)) return;
    SendAfter(kWithdrawalPause, std::move(self));
  }

 private:
  io::Loop& loop_;
  Node& node_;
  const StepRequest request_;
};

}  // namespace

void Withdraw(io::Loop& loop, Node& node, StepRequest request) {
  // Not at once: the caller may be handling a request that the node fails as it is destroyed.
  Withdrawal::SendAfter(0, std::make_unique<Withdrawal>(loop, node, std::move(request)));
}

}  // namespace coppice::api
