#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "common/node/reads/read_executor.h"
#include "common/node/reads/round_pacer.h"

namespace coppice::node {

// Reads takes one I/O loop's reads through the "Read path" of docs/internals/architecture.md:
//
//   step 2  AdmitArrivals  passes on each read whose consistency the view meets; queues the rest
//   step 3  RequestRound   asks the core loop for a ReadIndex round, when the RoundPacer allows it
//   step 5  ServeAsked     passes on the round's reads, once its index is applied
//
// The ReadExecutor answers the reads that are passed on. Steps 1 and 4 happen in the proxy and on
// the core loops.
//
// Invariant: a read is admitted at the end of the turn in which it arrived, with a time that was
// read after its bytes. Thread: its I/O loop's.
class Reads {
 public:
  struct Options {
    int loop = 0;  // as in ReadSource
    std::uint64_t cluster_id = 0;
    process::Host* host = nullptr;  // null in a test without long reads
    Budget* memory = nullptr;       // for the responses of long reads; null: not counted
    Tuning tuning;
    api::Authenticator* authenticator = nullptr;  // null in a test without users
    std::function<void()> wake{};                 // asks for a call of OnTurn
    NodeTracing* tracing = nullptr;
  };

  Reads(io::Loop& loop, const Options& options, mvcc::Store& store, CorePort& core);
  ~Reads();

  // `revision` is the one that the request names, or 0 for the latest.
  void Add(const api::Request& request, Revision revision, ReadBody&& body,
           std::unique_ptr<api::Replier> replier);
  // Runs the survey on the latest view, without a round.
  void AddSurvey(const api::Request& request, Survey survey, std::unique_ptr<api::Replier> replier);

  // Call it at the end of each turn that had input, and at NextDeadline.
  void OnTurn(Time now);
  Time NextDeadline() const;
  // The index of the round that was requested for `slot` is applied.
  void ServeAsked(Time now, int slot);
  // Both serve the queued reads that no longer need their round.
  void ViewPublished(Time now);
  void SetFacts(FactsPtr facts);
  // Ends the queued reads whose clients are gone, before their round or deadline would.
  void DropAbandoned();

  bool idle() const;
  Micros TakeShortestRound() { return pacer_.TakeShortestRound(); }
  ReadWorkers& workers() { return workers_; }

 private:
  void AwaitOwnRevision(const api::Request& request, PendingRead& read);
  void AdmitArrivals(Time now);
  bool IsCoveredByLeases(Time now, const PendingRead& read, const mvcc::ReadView& view);
  void Admit(Time now, const replica::ViewFacts& view, PendingRead& read);
  void RequestRound(Time now);
  void TraceRound(int slot);
  // Takes ownership of a read that the queue has decided on.
  void Dispatch(replica::ReadNode& node, replica::ReadVerdict verdict);
  void Readmit(PendingReadPtr read);
  replica::ViewFacts FactsOf(const mvcc::ReadView& view) const;

  io::Loop& loop_;
  const Options options_;
  CorePort& core_;
  ReadSource source_;
  std::vector<PendingReadPtr> arrived_;    // in this turn
  std::vector<PendingReadPtr> admitting_;  // by AdmitArrivals; keeps its capacity
  replica::ReadQueue queue_;               // its reads are owned through raw pointers
  bool next_round_traced_ = false;
  RoundPacer pacer_;
  ReadGuard guard_;
  ReadWorkers workers_;
  ReadExecutor executor_;
};

}  // namespace coppice::node
