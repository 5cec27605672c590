#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/node.h"
#include "common/base/metrics.h"
#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/io/turns.h"
#include "proxy/pool/pool.h"
#include "proxy/requests/coalescer.h"
#include "proxy/requests/hedger.h"
#include "proxy/requests/member_calls.h"
#include "proxy/requests/request_counters.h"
#include "proxy/requests/revision_gate.h"
#include "proxy/requests/shared_answers.h"
#include "proxy/requests/shared_read.h"
#include "proxy/requests/term_floor.h"
#include "proxy/requests/trip_delays.h"
#include "proxy/requests/waiting_groups.h"
#include "proxy/routing/read_costs.h"

namespace coppice::proxy {

// What one loop of a proxy does with requests: gathers those of a turn, lets identical reads share,
// sends each where the pool says, and gives the answers back.
//
// A read whose backend is lost or says Unavailable is sent elsewhere; a mutation only when it was
// certainly not done (NotProposed): otherwise its client hears that the outcome is unknown. What
// finds no backend waits for one until its deadline, so that neither a dying learner nor a change
// of leader is an error while there is time.
//
// Its parts decide when a waiting group is routed (WaitingGroups, RevisionGate), when a late read
// also goes to a second backend (Hedger), and who may see an answer (SharedReadCheck). Thread: its
// loop's.
class ProxyNode final : public api::Node,
                        private Pool::Owner,
                        private Voters,
                        private io::TurnTask {
 public:
  struct Options {
    Pool::Options pool;
    std::uint64_t seed = 0;
    metrics::Registry* metrics = nullptr;  // null: nothing is counted
    Coalescer::Options coalescer;
    HedgeOptions hedging{};
    auth::Settings auth{};
    const Clock* clock = nullptr;     // needed for JWTs
    TermFloor* term_floor = nullptr;  // shared by the proxy's loops; null for a single loop
    api::JwtVerifier::Offload jwt_worker{};
    Budget* memory = nullptr;  // null: no limit
  };

  ProxyNode(io::Loop& loop, io::Transport& transport, const Options& options);
  ~ProxyNode() override;

  void Start() { pool_.Start(); }
  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  api::Authenticator* authenticator() override { return &authenticator_; }

  // Hears of every change of backends, their states and the registry, within the turn it came in.
  void SetOnChange(std::function<void()> on_change) { on_change_ = std::move(on_change); }

  const TermFloor& term_floor() const { return term_floor_; }
  api::HighWaterMarks& marks() { return term_floor_.marks(); }
  SharedReadCheck& check() { return check_; }
  const api::DelaySource& delays() const { return delays_; }
  Pool& pool() { return pool_; }
  const Pool& pool() const { return pool_; }
  bool ready() const { return pool_.informed() && pool_.AnyReady(); }
  std::size_t waiting() const { return coalescer_.requests(); }

 private:
  class GroupReplier;

  void OnTurn(Time now) override;
  void OnChange() override;
  void OnRoom() override;
  void OnTick() override { hedger_.Probe(*this); }
  void OnLost(std::vector<links::Unanswered> left) override;
  bool ShouldLeave(const api::Replier& replier, const Backend& backend) const override;
  bool auth_enabled() const override { return check_.enabled(); }
  void OnRules(std::uint64_t connection, std::string_view update) override;
  void OnConnectionLost(std::uint64_t connection) override { check_.ConnectionLost(connection); }

  void Send(NodeId voter, const api::Request& request,
            std::unique_ptr<api::Replier> replier) override;
  std::vector<const replica::Registration*> Unreachable() const override;
  Time Now() const override { return loop_.now(); }

  // Returns whether the request has joined another's group.
  bool Enqueue(api::Request& request, std::unique_ptr<api::Replier> replier, bool read,
               bool retry_safe);
  // `gathered`, unless null, holds the one piece.
  void Answered(GroupId id, std::span<const std::string_view> pieces, const api::Served& served,
                const SharedBytes* gathered = nullptr);
  void AnsweredInParts(GroupId id, std::uint64_t total, std::unique_ptr<api::PartSource> source);
  void DetachUnauthorized(GroupId id);
  // Returns whether the group may have the answer from `link`. If not, it is refused or retried.
  bool PassesNewestRules(GroupId id, const links::Backend& link);
  // Repeats the read for the clients that have read or written a newer revision than the
  // response's. Returns whether others remain.
  bool RepeatIfOlder(GroupId id, BackendId backend, std::string_view response);
  // The groups go on as `from` would have.
  void ContinueTrip(Trip from, const std::vector<GroupId>& groups);
  void Refused(GroupId id, const Status& status, bool not_proposed);
  bool TryElsewhere(GroupId id, Trip& trip, const Status& status);
  enum class Routed { kDone, kHeld };
  Routed Route(GroupId id, Time now);
  void EndAttempt(GroupId id);
  void Hold(GroupId id);
  Trip& ClaimSlot(GroupId id);
  void Expire(Time now);
  void ExtendDeadlines(Time now);
  Time NextTurn(Time now) const;
  Trip& TripOf(GroupId id) const { return coalescer_.TripOf(id); }
  void BeginTrip(GroupId id, const api::Request& request, bool read, bool retry_safe);
  void Count(metrics::Counter* counter);
  void SendCopy(GroupId id, const api::Request& request, BackendId backend, bool hedge);
  void HedgeLate(Time now);
  void NoteAnswer(GroupId id, BackendId backend, std::uint64_t bytes, const api::Served& served);

  io::Loop& loop_;
  TermFloor own_term_floor_;
  TermFloor& term_floor_;
  std::function<void()> on_change_;
  SharedReadCheck check_;
  api::Authenticator authenticator_;
  RequestCounters counters_;
  RevisionGate gate_;  // before the coalescer, which holds its probes
  Coalescer coalescer_;
  std::vector<GroupId> to_send_;
  WaitingGroups waiting_;
  Hedger hedger_;
  SharedAnswers shared_;
  ReadCosts costs_;
  TripDelays delays_{coalescer_, pool_};
  bool closing_ = false;
  Time expire_at_ = 0;
  Time extended_at_ = 0;
  io::Turns turns_;
  Pool pool_;  // last: its end answers what is outstanding
};

}  // namespace coppice::proxy
