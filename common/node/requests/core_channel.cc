#include "common/node/requests/core_channel.h"

#include "common/api/errors.h"

namespace coppice::node {

void CoreChannel::Send(CoreRequest message) {
  unsent_.push_back(std::move(message));
  turns_.Now();
}

std::uint64_t CoreChannel::Add(Pending call) {
  ++waiting_[call.kind];
  return calls_.Add(std::move(call));
}

void CoreChannel::CallUntil(CoreRequest message, const api::Request& request,
                            std::unique_ptr<api::Replier> replier, std::function<bool()> done,
                            std::function<void(api::Replier&)> handler) {
  auto handle = [handler = std::move(handler)](auto&, auto&, auto to) { handler(*to); };
  conditions_.emplace_back(Add({std::move(replier), request, std::move(handle), message.index()}),
                           std::move(done));
  Send(std::move(message));
}

void CoreChannel::Complete(const std::vector<CoreReply>& replies) {
  for (const CoreReply& reply : replies) {
    Pending call = calls_.Take(CallOf(reply).token);
    if (call.replier == nullptr) continue;  // it has timed out
    --waiting_[call.kind];
    call.handler(reply, call.request, std::move(call.replier));
  }
}

void CoreChannel::FactsChanged() {
  std::erase_if(conditions_, [this](const auto& each) { return !calls_.Find(each.first); });
  std::vector<CoreReply> satisfied;
  for (const auto& [token, done] : conditions_) {
    if (done()) satisfied.emplace_back(Completion{{index_, token}});
  }
  Complete(satisfied);
}

void CoreChannel::OnTurn(Time now) {
  constexpr int kTimeoutsPerTurnMax = 1000;
  if (!unsent_.empty()) core_.Submit(index_, std::exchange(unsent_, {}));
  FactsChanged();  // a new condition may be satisfied already
  for (int i = 0; i < kTimeoutsPerTurnMax && calls_.NextDeadline() <= now; ++i) {
    const Pending call = calls_.TakeExpired(now);
    --waiting_[call.kind];
    call.replier->Fail(api::ToStatus(api::EtcdError::kTimeout));
  }
  turns_.At(calls_.NextDeadline());
}

}  // namespace coppice::node
