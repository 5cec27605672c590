#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/node.h"
#include "common/api/wire/encode.h"
#include "common/base/budget.h"
#include "common/base/time.h"
#include "common/io/loop.h"
#include "common/mvcc/store.h"
#include "common/mvcc_types/ops.h"
#include "common/node/ports.h"
#include "common/node/reads/range_parts.h"
#include "common/node/requests/side_work.h"
#include "common/node/requests/tuning.h"
#include "common/process/host.h"
#include "common/replica/read/pacer.h"
#include "common/replica/read/read_queue.h"
#include "common/replica/read/read_slack.h"

namespace coppice::api {
class Meter;
}

namespace coppice::node {

// Answers something that is read from a view but is no Range or Txn (a member list), or sees to it
// that somebody else does.
using Question = std::function<void(
    const mvcc::ReadView& view, std::unique_ptr<api::Replier> replier, const api::Served& served)>;
// Reads all of a view and appends the whole response. Runs beside the loop.
using Survey =
    std::function<mvcc::Error(const mvcc::ReadView& view, const api::ResponseHeader& header,
                              mvcc::Effort& effort, std::string& response)>;
using ReadBody = std::variant<mvcc::RangeOp, mvcc::TxnOp, Question, Survey>;

// Reads answers the reads of one io loop from the store: at once if the store is fresh enough, else
// after the leader has said how far it must be (a read round: replica/read_queue.h). They are
// admitted at the end of the turn in which they arrived, by a clock that is read after their bytes.
// A leased read is served at once if the ReadLeaseBoard covers it, and otherwise as linearizable.
// Linearizable reads of keys wait for the replica::Pacer.
// A weak read first waits a short time for the revision that its connection has written.
//
// No read holds up the loop (docs/internals/adr/0016-long-reads.md): a turn serves reads for 1 ms,
// and the next one goes on. A read that would take long, or needs the disk, is done beside the
// loop. One whose client is gone is dropped.
//
// The caller is checked against the rules of the very view that answers. Stale rules may lack a
// token or a grant, so a read is refused only after a round. Thread: its io loop's.
class Reads {
 public:
  struct Options {
    int loop = 0;  // the number by which store and core know the io loop
    std::uint64_t cluster_id = 0;
    process::Host* host = nullptr;  // null: of a test that has no long reads
    Budget* memory = nullptr;       // for what long reads make; null: not counted
    Tuning tuning;
    api::Authenticator* authenticator = nullptr;  // null: of a test without users
    std::function<void()> wake{};                 // asks for a call of OnTurn
    NodeTracing* tracing = nullptr;
  };

  Reads(io::Loop& io_loop, const Options& options, mvcc::Store& store, CorePort& core);
  ~Reads();

  void SetMeter(api::Meter& meter) { meter_ = &meter; }  // it logs abandoned long reads
  void SetFacts(FactsPtr facts);
  void Add(const api::Request& request, Revision revision, ReadBody&& body,
           std::unique_ptr<api::Replier> replier);
  // Of whatever view there is, without a round.
  void AddSurvey(const api::Request& request, Survey survey, std::unique_ptr<api::Replier> replier);
  // Shares the worker of the longest reads. Needs a host.
  void AddJob(std::unique_ptr<SideJob> job, const io::Origin& client) {
    long_side_.Add(std::move(job), client, kLongSteps);
  }
  // End of a turn.
  void OnTurn(Time now);
  void ServeAsked(Time now, int slot);
  void ViewPublished(Time now);
  // Ends the queued reads whose clients are gone. They otherwise stay until their round or
  // deadline.
  void DropAbandoned();
  Time NextDeadline() const;
  bool idle() const;
  // Those that are done beside the loop.
  std::size_t beside() const { return side_.jobs() + long_side_.jobs(); }
  // For how long the busier worker has had reads since the last call.
  Micros TakeWorkerTime() { return std::max(side_.TakeBusyTime(), long_side_.TakeBusyTime()); }
  // How long the shortest read round took that ended since the last call; 0: none did.
  Micros TakeShortestRound() { return std::exchange(shortest_round_, 0); }

 private:
  struct Pending;
  class LongRead;
  using PendingPtr = std::unique_ptr<Pending>;
  static constexpr std::int64_t kLongSteps = 100'000;  // as mvcc::Effort counts

  static PendingPtr MakePending(const api::Request& request, ReadBody&& body,
                                std::unique_ptr<api::Replier> replier);
  void AwaitOwn(const api::Request& request, Pending& read);
  bool HoldsLeasesFor(Time now, const Pending& read);
  void Pace(Time now, Pending& read);
  void AskForRound(Time now);
  void TraceRound(int slot);
  void Note(const Pending& read);
  void Warm(const mvcc::ReadView& view);
  void Answer(replica::ReadNode& node, replica::ReadVerdict verdict);
  bool TurnIsOver();
  void GoOn();
  void Serve(PendingPtr read);
  mvcc::Error Check(const Pending& read, const mvcc::ReadView& view);
  // Returns whether `view` may answer the read. If not, this has taken it.
  bool Allows(PendingPtr& read, const mvcc::ReadView& view);
  void Refuse(PendingPtr read, mvcc::Error error);
  void AddLinearizable(PendingPtr read);
  void ServeRange(PendingPtr read, const mvcc::ReadView& view);
  // Into result_, as far as `steps` go: effort_ says whether they did.
  mvcc::Error ReadRange(const mvcc::ReadView& view, const mvcc::RangeOp& op, std::int64_t steps);
  void ServeTxn(PendingPtr read, const mvcc::ReadView& view);
  // First waits until `reserve` bytes are free for the response, unless that is 0.
  void ServeBeside(PendingPtr read, std::int64_t steps, std::size_t reserve = 0);
  // `answer` has its cursor, and what was served.
  void SendParts(Pending& read, const api::ResponseHeader& header, RangeParts::Answer answer);
  api::Served ServedFrom(const mvcc::ReadView& view, const Pending& read) const;
  api::ResponseHeader HeaderOf(Revision revision, Term term) const;
  replica::ViewFacts FactsOf(const mvcc::ReadView& view) const;

  io::Loop& io_loop_;
  const Options options_;
  mvcc::Store& store_;
  CorePort& core_;
  api::Meter* meter_ = nullptr;
  FactsPtr facts_;
  replica::ReadQueue queue_;
  Micros shortest_round_ = 0;
  replica::Pacer pacer_;
  replica::ReadSlack slack_;
  Time spare_leader_until_ = 0;
  Time paused_since_ = kNever;  // of the reads that wait, for replica::PausedFor
  Time slack_until_ = kNever;   // of the same
  Micros usual_round_ = 0;      // a moving average
  bool urgent_ = false;         // a waiting read is not paced
  Time paced_until_ = kNever;   // kNever: the pacer holds nothing back
  std::vector<PendingPtr> arrived_;
  std::vector<PendingPtr> admitting_;   // of which OnTurn admits one after the other
  std::deque<PendingPtr> ready_;        // admitted, for a later turn
  std::vector<std::string_view> warm_;  // keys of reads about to be served
  mvcc::RangeResult result_;            // reused, so that a steady read allocates nothing
  mvcc::Effort effort_{0};              // of reads on this loop
  // What reads took of the turn that began at turn_: steps since the last look at the clock.
  Time turn_ = -1;
  Time turn_ends_ = 0;
  std::int64_t steps_ = 0;
  bool going_on_ = false;                          // GoOn is posted
  bool traced_waits_ = false;                      // a traced read waits for the next round
  mvcc::ViewPtr past_;                             // of the long read before; for a mutant only
  std::list<std::unique_ptr<SideJob>> reserving_;  // long reads that wait for memory
  SideWork side_;                                  // for what takes milliseconds
  SideWork long_side_;                             // for what may take seconds
};

// Returns whether a round should confirm the rules before the caller is refused. Without a leader
// that would only delay the refusal, but a token must never be called invalid for lack of news.
inline bool ShouldConfirm(mvcc::Error refusal, const Facts& facts) {
  return facts.condition.confirmed || refusal == mvcc::Error::kInvalidToken;
}

// Returns whether --auth-max-staleness forbids relying on the rules of the view.
inline bool RulesAreStale(const mvcc::ReadView& view, const auth::Settings& settings, Time now) {
  return settings.max_staleness != 0 && auth::IsEnabled(view.rules.get()) &&
         (view.fresh_as_of == 0 || now - view.fresh_as_of > settings.max_staleness);
}

}  // namespace coppice::node
