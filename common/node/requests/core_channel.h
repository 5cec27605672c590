#pragma once

#include <array>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "common/io/turns.h"
#include "common/node/ports.h"
#include "common/node/requests/pending_writes.h"

namespace coppice::node {

// CoreChannel sends an I/O loop's CoreRequests to the core loop, one batch per turn, and holds the
// client calls that wait for them. A call ends once: in its handler, or with a timeout at the
// deadline of its api::Request. Thread: its I/O loop's.
class CoreChannel final : private io::TurnTask {
 public:
  CoreChannel(io::Loop& loop, int index, CorePort& core)
      : index_(index), core_(core), turns_(loop, *this) {}

  void Send(CoreRequest message);
  // Sends `message`, and calls `handler(reply, request, replier)` when the core loop replies.
  template <typename Reply, typename Message, typename F>
  void Call(Message message, const api::Request& request, std::unique_ptr<api::Replier> replier,
            F handler) {
    auto handle = [handler = std::move(handler)](const CoreReply& reply,
                                                 const api::Request& original,
                                                 std::unique_ptr<api::Replier> to) mutable {
      handler(std::get<Reply>(reply), original, std::move(to));
    };
    message.call = {index_,
                    Add({std::move(replier), request, std::move(handle), KindOf<Message>()})};
    Send(std::move(message));
  }
  // Sends `message`, and calls `handler` once the facts satisfy `done`.
  void CallUntil(CoreRequest message, const api::Request& request,
                 std::unique_ptr<api::Replier> replier, std::function<bool()> done,
                 std::function<void(api::Replier&)> handler);

  void Complete(const std::vector<CoreReply>& replies);
  void FactsChanged();

  // The number of calls that wait for this kind of message.
  template <typename Message>
  std::size_t waiting() const {
    return waiting_[KindOf<Message>()];
  }
  // A node that stops does not wait for a defragmentation or a downgrade.
  bool idle() const {
    return calls_.size() == waiting<DefragmentStore>() + waiting<SetDowngrade>();
  }

 private:
  struct Pending {
    std::unique_ptr<api::Replier> replier;
    api::Request request;
    std::function<void(const CoreReply&, const api::Request&, std::unique_ptr<api::Replier>)>
        handler;
    std::size_t kind = 0;
  };
  template <typename Message>
  static std::size_t KindOf() {
    return CoreRequest(Message{}).index();
  }

  std::uint64_t Add(Pending call);
  void OnTurn(Time now) override;

  const int index_;
  CorePort& core_;
  std::vector<CoreRequest> unsent_;
  PendingRequests<Pending> calls_;
  std::array<std::size_t, std::variant_size_v<CoreRequest>> waiting_{};      // by kind
  std::vector<std::pair<std::uint64_t, std::function<bool()>>> conditions_;  // with their tokens
  io::Turns turns_;
};

}  // namespace coppice::node
