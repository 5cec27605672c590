#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "common/api/high_water_marks.h"
#include "common/api/limits.h"
#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/io/loop.h"
#include "common/io/turns.h"
#include "common/mvcc/store.h"
#include "common/node/ports.h"
#include "common/node/reads/reads.h"
#include "common/node/requests/core_channel.h"
#include "common/node/requests/etcd_relay.h"
#include "common/node/requests/forwarder.h"
#include "common/node/requests/pending_writes.h"
#include "common/node/requests/tuning.h"

namespace coppice::node {

// StateAccess is how the services of one io loop read and change the replicated state of a voter or
// learner. A service makes an operation of its request, and a response of the result:
//
//   Read    from the store's view, once that is as fresh as the request asks for
//   Survey  all of a view, on another thread
//   Write   through the log or the attached etcd, if this process leads; else as Forward
//   Forward to the leader; while nobody leads the request waits, until its deadline at most
//
// Read, Survey and Write check the caller. A service that answers in another way calls Permit.
// For anything else that the core loop owns, such as a lease's time to live, it uses core().
// Thread: its io loop's.
class StateAccess final : private io::TurnTask {
 public:
  struct Options {
    int index = 0;  // of the loop, as the store and the core know it
    api::Limits limits;
    std::uint64_t cluster_id = 0;
    process::Host* host = nullptr;  // as in Reads::Options
    Budget* memory = nullptr;
    Tuning tuning;
    auth::Settings auth{};
    // Serves from the beginning what has waited for a leader.
    api::Node* node = nullptr;
    NodeTracing* tracing = nullptr;
    api::HighWaterMarks* marks = nullptr;  // shared by the process's loops; null for a single loop
  };
  StateAccess(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core,
              Forwarder& forwarder);

  // --- For services.

  // `revision`: that the read names; 0: the newest.
  void Read(const api::Request& request, ReadBody&& body, std::unique_ptr<api::Replier> replier,
            Revision revision = 0);
  // A linearizable Read, whatever the request asks for.
  void AfterRound(api::Request request, ReadBody&& body, std::unique_ptr<api::Replier> replier) {
    request.consistency.mode = ReadMode::kLinearizable;
    Read(request, std::move(body), std::move(replier));
  }
  void Survey(const api::Request& request, node::Survey survey,
              std::unique_ptr<api::Replier> replier);
  void Write(const api::Request& request, const mvcc::Command& command, EncodeResult encode,
             std::unique_ptr<api::Replier> replier);
  void Forward(const api::Request& request, std::unique_ptr<api::Replier> replier);
  // Calls `start` at the end of the turn, unless the request is canceled by then. A node that was
  // paused reads a request and its cancellation in one turn. Write and Forward wait likewise.
  using Start = std::function<void(std::unique_ptr<api::Replier>)>;
  void StartUnlessCanceled(std::unique_ptr<api::Replier> replier, Start start);
  // Returns whether the caller has the clearance. If not, this has taken `replier`, to refuse the
  // request or to serve it anew once the rules are known to be current.
  bool Permit(api::Clearance clearance, const api::Request& request,
              std::unique_ptr<api::Replier>& replier);
  // As Permit, for the leases that a request uses at the leader. If it is a tenant's, they must
  // have no key outside its namespace (api::AddLeaseScope). Takes at most two seeks for each.
  bool PermitLeases(std::span<const std::int64_t> leases, const api::Request& request,
                    std::unique_ptr<api::Replier>& replier);
  // Returns what the caller may do under the rules of `view`. See api::Authenticator::AccessOf.
  const auth::Access& AccessOf(const mvcc::ReadView& view, const api::Request& request) {
    return authenticator_.AccessOf(view.rules.get(), request.principal);
  }
  // Fails the request with `error`, which is final, and logs that.
  void Refuse(mvcc::Error error, const api::Request& request, api::Replier& replier);
  api::Authenticator& authenticator() { return authenticator_; }

  EtcdRelay& etcd() { return etcd_; }
  CoreChannel& core() { return channel_; }
  // Serves the request from the beginning.
  void Retry(const api::Request& request, std::unique_ptr<api::Replier> replier) {
    options_.node->Serve(request, std::move(replier));
  }

  // Of responses that came from the leader. Local ones are not ahead of the newest view.
  api::HighWaterMarks& marks() { return options_.marks != nullptr ? *options_.marks : own_marks_; }
  const FactsPtr& facts() const { return facts_; }
  // The newest view; good until the turn ends.
  const mvcc::ReadView& view() const { return store_.View(options_.index); }
  mvcc::Store& store() { return store_; }
  const api::Limits& limits() const { return options_.limits; }

  // --- For the loop: what its core says (IoPort).

  void ServeAsked(int slot);
  void ViewPublished() { reads_.ViewPublished(loop_.now()); }
  void WritesDone(std::vector<WriteOutcome> outcomes);
  void FactsChanged(const FactsPtr& facts);

  Reads& reads() { return reads_; }
  bool idle() const {
    return reads_.idle() && starting_.empty() && writes_.size() == 0 && parked_.size() == 0 &&
           channel_.idle();
  }
  // Serves the request again when the facts have changed.
  void Park(const api::Request& request, std::unique_ptr<api::Replier> replier);

 private:
  void OnTurn(Time now) override;
  void ProposeAwaited();
  void SendToLeader(const api::Request& request, std::unique_ptr<api::Replier> replier);
  void RefuseOrConfirm(mvcc::Error error, const api::Request& request,
                       std::unique_ptr<api::Replier> replier);
  void ConfirmRules(api::Request request, std::unique_ptr<api::Replier> replier);
  void WriteToEtcd(const api::Request& request, const mvcc::Command& command,
                   std::unique_ptr<api::Replier> replier);
  void RetryParked();
  void WorkOff(Time now);
  void TakeOutcome(WriteOutcome& outcome);
  void WithdrawAbandoned(Time now);
  void ReplyApplied(PendingWrite& pending, WriteOutcome& outcome);
  void Expire(Time now);
  Time NextWork(Time now) const;

  io::Loop& loop_;
  const Options options_;
  mvcc::Store& store_;
  CorePort& core_;
  Forwarder& forwarder_;
  api::HighWaterMarks own_marks_;
  FactsPtr facts_ = std::make_shared<const Facts>();
  api::Authenticator authenticator_;
  Reads reads_;
  CoreChannel channel_;
  EtcdRelay etcd_{loop_, *this};
  std::vector<std::pair<std::unique_ptr<api::Replier>, Start>> starting_;
  PendingWrites writes_;
  std::vector<WriteIntent> intents_;
  std::deque<WriteOutcome> outcomes_;  // of writes that are not answered yet
  std::deque<std::uint64_t> held_;     // tokens of writes that wait for read leases, or did
  std::size_t held_unchecked_ = 0;     // at the front of `held_`, left of the current pass
  Time held_check_at_ = 0;             // when the next pass begins
  ParkedRequests<PendingWrite> parked_;
  Time parked_retry_at_ = 0;
  Time work_at_ = 0;  // when WorkOff has something to do
  io::Turns turns_;
};

}  // namespace coppice::node
