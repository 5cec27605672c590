#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/node.h"
#include "common/base/due_queue.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/links/link.h"

namespace coppice::links {

// A request that a backend did not answer: what is needed to send it elsewhere, or to give up.
struct Unanswered {
  api::Request request;  // whose views may point nowhere: Renew mends that
  std::string kept;      // what they point to
  std::unique_ptr<api::Replier> replier;
  // The request again, its views into this.
  api::Request Renew() const {
    api::Request again = request;
    again.PointTo(kept.data());
    return again;
  }
  // The backend said NotProposed: even a mutation may be sent again.
  bool certainly_not_done = false;
  Status reason;
};

// Backend sends requests to one voter or learner over one connection, and gives each answer to its
// replier. Whatever else the node says goes to the observer. Pending requests are in a slab, whose
// slots are the streams. Reconnects by itself. An answer in several frames goes to its replier with
// the first of them, and what was not taken yet is bounded by the stream's ReceiveWindow: a slow
// client holds back its own answer only. One that has begun and is lost is not asked for again.
// Thread: its loop's.
class Backend final : private Link::Observer {
 public:
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void OnUp(Backend& backend) = 0;
    // The connection is gone (or a dial failed), with what it leaves unanswered.
    virtual void OnDown(Backend& backend, const Status& reason, std::vector<Unanswered> left) = 0;
    // The node refused one without doing it.
    virtual void OnNotProposed(Backend& /*backend*/, Unanswered request) {
      request.replier->Fail(request.reason);
    }
    // An answer came, or its first frame, in `latency`; what it said goes to the replier by itself.
    virtual void OnAnswered(Backend& /*backend*/, Micros /*latency*/) {}
    // kNodeState, kRegistry, kGoAway and the watch frames.
    virtual void OnFrame(Backend& /*backend*/, const io::Frame& /*frame*/) {}
  };

  Backend(io::Loop& loop, io::Transport& transport, Link::Options address, Observer& observer,
          Rng rng);
  ~Backend() override;

  void Start() { link_.Start(); }
  bool up() const { return link_.connection() != nullptr; }
  // The node has sent its first status and no kGoAway, so it will not stop gracefully before it has
  // answered a request that is sent now. The kGoAway is echoed once nothing is outstanding.
  bool accepting() const { return phase_ == Phase::kAccepting; }
  bool refused() const { return link_.refused(); }
  io::Connection* connection() const { return link_.connection(); }
  const std::string& host() const { return link_.options().host; }
  std::uint16_t port() const { return link_.options().port; }
  std::size_t outstanding() const { return slots_.size() - free_.size(); }
  std::size_t reads_outstanding() const { return reads_; }    // Request::counts_as_read
  std::size_t costly_outstanding() const { return costly_; }  // as Send was told
  // The shortest time that an answer took on this connection; 0 before the first. Unlike the
  // kernel's figure, it includes the way beyond a TCP proxy.
  Micros round_trip() const { return round_trip_; }
  // When the Hello, a frame or a part of one last arrived; 0: never.
  Time received_at() const { return received_at_; }
  // The same for large frames, behind which answers can queue for long.
  Time bulk_at() const { return bulk_at_; }

  // Whether the request is kept for Unanswered, or the caller has it.
  enum class Keep : bool { kNo, kYes };
  // Only while up(). The bytes are copied. The observer hears what comes of it unless it is
  // answered.
  void Send(const api::Request& request, std::unique_ptr<api::Replier> replier,
            Keep keep = Keep::kYes, bool costly = false);
  // Takes back what is outstanding, has no part of its answer yet, and `which` says true of (by its
  // replier); an answer that comes all the same is dropped.
  std::vector<Unanswered> Withdraw(const std::function<bool(const api::Replier&)>& which);
  std::vector<Unanswered> WithdrawAll(api::Method method);
  // Answers with `request timed out` what is past its deadline, and gives up answers that stopped
  // coming; a thousand of them at once: true if there are more. Cancels what nobody awaits any
  // more, within some calls. A request that `counts_as_read` has no deadline here: its sender
  // must stop awaiting it.
  bool Expire(Time now);

  std::uint64_t tag = 0;  // the observer's own

 private:
  enum class Phase : std::uint8_t { kConnecting, kAccepting, kGoingAway };
  struct Incoming;
  class IncomingParts;
  struct Slot {
    std::uint32_t generation = 1;
    bool used = false;
    bool costly = false;
    bool read = false;  // Request::counts_as_read
    api::Method method = api::Method::kUnknown;
    std::optional<api::Request> request;  // with Keep::kYes
    std::string kept;                     // what the request's views point to
    std::unique_ptr<api::Replier> replier;
    Time sent_at = 0;
    std::shared_ptr<Incoming> incoming;  // an answer that has begun; its replier has been told
  };

  void OnUp(Link& /*link*/, io::Connection& /*connection*/) override {
    received_at_ = loop_.Refresh();
    observer_.OnUp(*this);
  }
  void OnFrame(Link& link, const io::Frame& frame) override;
  void OnPartialFrame(Link& /*link*/) override { bulk_at_ = received_at_ = loop_.Refresh(); }
  void OnDown(Link& /*link*/, const Status& reason) override { Down(reason); }
  void OnFailed(Link& /*link*/, const Status& reason) override { Down(reason); }
  void OnReply(const io::Frame& frame);
  void OnHeld(io::StreamId stream);
  void OnFirstPart(std::uint32_t index, std::string_view payload);
  void OnPart(std::uint32_t index, std::string_view payload, bool last);
  void OnWhole(std::uint32_t index, std::string_view payload);
  void OnError(std::uint32_t index, std::string_view payload);
  std::vector<Unanswered> WithdrawSlots(const std::function<bool(const Slot&)>& which);
  void EchoGoAway();
  void Malformed();
  void CancelUnawaited();
  void ExpireSlot(std::uint32_t index, Time now);
  void Lose(std::uint32_t index, const Status& why);
  void Grant(Incoming& incoming, std::size_t taken, std::size_t window_max);
  Micros MeasureLatency(std::uint32_t index);
  Micros PartTimeout() const;
  void Down(const Status& reason);
  void Free(std::uint32_t index);
  void SendCancel(std::uint32_t index);
  void SendCancel(io::StreamId stream);
  Unanswered Take(std::uint32_t index);

  io::Loop& loop_;
  Observer& observer_;
  std::vector<Slot> slots_;
  std::vector<std::uint32_t> free_;
  std::size_t reads_ = 0;
  std::size_t costly_ = 0;
  Micros round_trip_ = 0;
  Time received_at_ = 0;
  Time bulk_at_ = 0;
  Phase phase_ = Phase::kConnecting;
  bool in_packet_ = false;  // the last frame had another behind it
  DueQueue due_;  // the used slots: a request's deadline, or when its answer may have stopped
  std::uint32_t looked_ = 0;  // CancelUnawaited goes on at this slot
  std::string head_;          // of the request being sent; kept for its memory
  Link link_;
};

}  // namespace coppice::links
