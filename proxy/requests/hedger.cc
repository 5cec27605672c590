#include "proxy/requests/hedger.h"

#include <algorithm>
#include <memory>

#include "common/base/log.h"
#include "proxy/requests/probe_read.h"

namespace coppice::proxy {
namespace {

constexpr Micros kLateRoundTrips = 3;  // a read at a far backend is not late sooner
constexpr Micros kKeepAliveLate = 500 * kMillisecond;
constexpr Micros kReportLate = 250 * kMillisecond;  // a backend in use reports every 100 ms
constexpr Micros kQueuedLate = 250 * kMillisecond;  // a grant allows a queue of 100 ms
constexpr Micros kCostlyLate = 1 * kSecond;

bool HasStoppedReporting(Time now, const Router& router, const Hedger::Attempt& attempt) {
  return now - attempt.sent_at >= kReportLate &&
         !router.HeardSince(attempt.backend, now - kReportLate);
}

// Costly reads queue behind each other, so an idle node would win most races, and the backend that
// does the work would be ejected. They are hedged only if it has stopped reporting or answering.
bool SeemsStuck(Time now, const Router& router, const Hedger::Attempt& attempt) {
  const Micros waited = now - attempt.sent_at;
  return HasStoppedReporting(now, router, attempt) ||
         (waited >= kCostlyLate && !router.AnsweredSince(attempt.backend, now - kCostlyLate));
}

}  // namespace

// Reports a probe's success. The router takes a probe without a result for a late one.
class Hedger::ProbeReplier final : public api::Replier {
 public:
  ProbeReplier(Hedger& hedger, const Voters& nodes, NodeId backend, Time timely_until)
      : hedger_(hedger), nodes_(nodes), backend_(backend), timely_until_(timely_until) {}

  void Ok(std::span<const std::string_view> /*pieces*/, const api::Served& /*served*/) override {
    hedger_.Probed(nodes_.Now(), backend_, nodes_.Now() <= timely_until_);
  }
  void Fail(const Status& /*status*/) override {}
  void FailNotProposed(const Status& /*status*/) override {}
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}

 private:
  Hedger& hedger_;
  const Voters& nodes_;
  const NodeId backend_;
  const Time timely_until_;
};

void Hedger::AddMetrics(metrics::Registry& registry) {
  hedged_ = &registry.AddCounter("coppice_proxy_hedged_total",
                                 "Late reads that were also sent to a second backend");
  hedges_won_ = &registry.AddCounter("coppice_proxy_hedges_won_total",
                                     "Hedged reads that the second backend answered");
  ejected_ = &registry.AddCounter("coppice_proxy_ejections_total",
                                  "Times that a backend was ejected for slow reads");
  readmitted_ = &registry.AddCounter("coppice_proxy_readmissions_total",
                                     "Times that an ejected backend passed its probes");
}

void Hedger::SentKeepAlive(Time now, std::uint32_t slot, BackendId backend) {
  late_.Add(slot, now + kKeepAliveLate + pool_.router().RoundTrip(backend));
}

std::optional<BackendId> Hedger::Hedge(Time now, std::uint32_t slot, const Want& want,
                                       Attempt& attempt) {
  if (want.leader) {  // a keep-alive
    const std::optional<BackendId> other = pool_.router().Choose(want, attempt.backend);
    return other == attempt.backend ? std::nullopt : other;
  }
  const auto postpone = [this, slot](Time until) {
    late_.Add(slot, until);
    return std::nullopt;
  };
  const Router& router = pool_.router();
  // The backend keeps up and this read is expensive. It would be as expensive anywhere.
  if (router.AnsweredLater(attempt.backend, want.mode, attempt.sent_at)) return std::nullopt;
  const Time expected = attempt.sent_at + kLateRoundTrips * router.RoundTrip(attempt.backend);
  if (now < expected) return postpone(expected);
  HedgePolicy& policy = PolicyOf(want);
  const Micros delay = policy.Delay(want.mode);
  const Time later = now + std::max(delay, now - attempt.sent_at) / 2;
  if (!policy.HasBudget()) return postpone(later);
  // Load is no reason to hedge: a backend that still answers may be busy, and so may the others.
  const bool answers = router.AnsweredSince(attempt.backend, now - delay);
  if (answers && router.Saturated(attempt.backend)) return postpone(later);
  if (want.costly && !SeemsStuck(now, router, attempt)) return postpone(later);
  std::optional<BackendId> second = router.ChooseForHedge(want, attempt.backend);
  if (!second && want.own_revision != 0 && HasStoppedReporting(now, router, attempt)) {
    Want any = want;
    any.own_revision = 0;
    second = router.ChooseForHedge(any, attempt.backend);
  }
  if (!second || (answers && !router.HasRoom(*second))) return postpone(later);
  // A backend with room would win against any queue.
  const bool queued = router.Crowded(attempt.backend) && router.HasRoom(*second);
  if (queued && now < attempt.sent_at + kQueuedLate) return postpone(attempt.sent_at + kQueuedLate);
  // A distant backend is worth asking only once the read has waited longer than the trip there.
  const Time worthwhile = attempt.sent_at + router.RoundTrip(*second) * 3 / 2;
  if (now < worthwhile) return postpone(worthwhile);
  policy.Spend();
  if (hedged_ != nullptr) hedged_->Add();
  attempt.hedged_to = *second;
  attempt.hedged_at = now;
  return second;
}

bool Hedger::Answered(Time now, const Want& want, const Attempt& attempt, bool hedge,
                      bool by_lease) {
  Router& router = pool_.router();
  const Time sent_at = hedge ? attempt.hedged_at : attempt.sent_at;
  // A read that a lease served says nothing about the latency of ReadIndex rounds.
  const ReadMode served = by_lease ? ReadMode::kSerializable : want.mode;
  PolicyOf(want).Answered(now, served, now - sent_at);
  router.Answered(hedge ? attempt.hedged_to : attempt.backend, served, sent_at, now);
  // If the hedge won, the first backend would have taken at least as long.
  if (want.costly) router.AnsweredCostly(attempt.backend, now - attempt.sent_at);
  if (!hedge) return false;
  if (hedges_won_ != nullptr) hedges_won_->Add();
  const bool twice_as_fast = 2 * (now - attempt.hedged_at) <= now - attempt.sent_at;
  if (!twice_as_fast || !router.LostRace(attempt.backend, want.mode, now)) return false;
  if (ejected_ != nullptr) ejected_->Add();
  COPPICE_LOG(kInfo, "ejecting backend {:x}: other nodes answer its reads faster",
              router.StateOf(attempt.backend)->id.value());
  return true;
}

void Hedger::Probe(Voters& nodes) {
  const Time now = nodes.Now();
  for (const Router::Probe& probe : pool_.router().TakeProbes(now)) {
    const api::Request request = ProbeRead(probe.mode, now + Outlier::kProbeTimeout);
    const Micros timely = std::max(policy_.Delay(probe.mode), kLateRoundTrips * probe.round_trip);
    nodes.Send(probe.node, request,
               std::make_unique<ProbeReplier>(*this, nodes, probe.node, now + timely));
  }
}

void Hedger::Probed(Time now, NodeId node, bool timely) {
  const std::optional<BackendId> backend = pool_.router().Find(node);
  if (!backend || !pool_.router().Probed(*backend, timely, now)) return;
  if (readmitted_ != nullptr) readmitted_->Add();
  COPPICE_LOG(kInfo, "readmitting backend {:x}: it answers probes in time", node.value());
}

}  // namespace coppice::proxy
