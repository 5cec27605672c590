#include "proxy/requests/hedger.h"

#include <algorithm>
#include <memory>

#include "common/base/log.h"
#include "proxy/requests/probe_read.h"

namespace coppice::proxy {
namespace {

constexpr Micros kLateRoundTrips = 3;  // a read at a far backend is not late sooner
constexpr Micros kKeepAliveLate = 500 * kMillisecond;
constexpr Micros kCostlyLate = 1 * kSecond;
constexpr Micros kHedgeLateMin = 10 * kMillisecond;

bool HasStoppedReporting(Time now, const Backend& backend, Time sent_at) {
  return now - std::max(sent_at, backend.heard_at) >= Backend::kReportLate;
}

// Costly reads queue behind each other, so an idle node would win most races, and the backend that
// does the work would be ejected. They are hedged only if it has stopped reporting or answering.
bool SeemsStuck(Time now, const Backend& backend, Time sent_at) {
  return HasStoppedReporting(now, backend, sent_at) ||
         now - std::max(sent_at, backend.answered_at) >= kCostlyLate;
}

// Writes alone can load the leader.
bool LoadedByReads(const Backend& backend) {
  return backend.loaded() && !backend.leads();
}

}  // namespace

// Reports a probe's success. The Outlier takes a probe without a result for a late one.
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
  late_.Add(slot, now + kKeepAliveLate + pool_.table()[backend].round_trip);
}

std::optional<BackendId> Hedger::Hedge(Time now, std::uint32_t slot, const Want& want,
                                       Attempt& attempt) {
  if (want.leader) {  // a keep-alive
    const std::optional<BackendId> other = pool_.Choose(want, attempt.backend);
    return other == attempt.backend ? std::nullopt : other;
  }
  const BackendId last = attempt.hedged > 0 ? attempt.hedges[0].backend : attempt.backend;
  std::optional<BackendId> target = pool_.reads().ChooseForHedge(want, attempt.backend, last);
  if (!target && want.own_revision != 0 &&
      HasStoppedReporting(now, pool_.table()[attempt.backend], attempt.sent_at)) {
    Want any = want;
    any.own_revision = 0;
    target = pool_.reads().ChooseForHedge(any, attempt.backend, last);
  }
  if (const Time due = HedgeDue(now, want, attempt, target); due > now) {
    if (due != kNever) late_.Add(slot, due);
    return std::nullopt;
  }
  if (attempt.hedged == 0) {
    if (PolicyOf(want).HasBudget()) PolicyOf(want).Spend();
    const Micros usual =
        std::max(PolicyOf(want).Usual(want.mode), pool_.table()[*target].round_trip);
    late_.Add(slot, now + std::max(kHedgeLateMin, kLateRoundTrips * usual));
  }
  if (hedged_ != nullptr) hedged_->Add();
  attempt.hedges[attempt.hedged++] = {*target, now};
  attempt.racing = true;
  return target;
}

// Returns when to send a late read to `target`, or when to ask again.
Time Hedger::HedgeDue(Time now, const Want& want, const Attempt& attempt,
                      std::optional<BackendId> target) {
  const bool again = attempt.hedged > 0;
  const Attempt::Copy last =
      again ? attempt.hedges[0] : Attempt::Copy{attempt.backend, attempt.sent_at};
  const Backend& backend = pool_.table()[last.backend];
  // The backend keeps up and this read is expensive. It would be as expensive anywhere.
  if (backend.newest_answered[LatencyClassOf(want.mode)] > last.sent_at) return kNever;
  const Time expected = last.sent_at + kLateRoundTrips * backend.round_trip;
  if (now < expected) return expected;
  const Micros delay = PolicyOf(want).Delay(want.mode);
  const Time later = now + std::max(delay, now - last.sent_at) / 2;
  if (!target || (want.costly && !SeemsStuck(now, backend, last.sent_at))) return later;
  if (again) {
    // The budget may all have gone to a second backend that hangs, so this hedge is free.
    if (!attempt.racing || !backend.QuietSince(last.sent_at)) return kNever;
  } else {
    // Load is no reason to hedge at a backend that still answers.
    const bool queued = backend.busy() || backend.state.overloaded ||
                        2 * backend.reads >= backend.grant() || !pool_.table()[*target].has_room();
    if (queued && backend.answered_at > now - delay) return later;
    // The budget is for when all are slow, not for a backend that hangs while another reports.
    const bool hangs = HasStoppedReporting(now, backend, last.sent_at) &&
                       !pool_.table()[*target].QuietSince(now - Backend::kReportLate);
    if (!hangs && !PolicyOf(want).HasBudget()) return later;
  }
  // A distant backend is worth asking only once the read has waited longer than the trip there.
  return last.sent_at + pool_.table()[*target].round_trip * 3 / 2;
}

bool Hedger::Answered(Time now, const Want& want, const Attempt& attempt, BackendId winner,
                      bool by_lease) {
  const bool hedge = winner != attempt.backend;
  const Attempt::Copy first{attempt.backend, attempt.sent_at};
  const Time sent_at = !hedge ? first.sent_at : attempt.HedgeTo(winner).sent_at;
  // A read that a lease served says nothing about the latency of ReadIndex rounds.
  const ReadMode served = by_lease ? ReadMode::kSerializable : want.mode;
  PolicyOf(want).Answered(now, served, now - sent_at);
  BackendTable& table = pool_.table();
  table[winner].answered_at = now;
  Time& newest = table[winner].newest_answered[LatencyClassOf(served)];
  newest = std::max(newest, sent_at);
  if (want.costly) {  // if a hedge won, the first backend would have taken at least as long
    Micros& average = table[first.backend].costly_latency;
    average += (now - first.sent_at - average) / (average == 0 ? 1 : 4);
  }
  if (!hedge) return false;
  if (hedges_won_ != nullptr) hedges_won_->Add();
  // A hedge that was overtaken has waited too briefly to count as a loss.
  const Attempt::Copy& second = attempt.hedges[0];
  if (Backend& other = table[second.backend]; other.QuietSince(second.sent_at) &&
                                              other.id != winner &&
                                              !std::exchange(other.stalled, true)) {
    table.Update(table.now());
  }
  const bool twice_as_fast = 2 * (now - sent_at) <= now - first.sent_at;
  if (!twice_as_fast || !LostRace(now, want.mode, table[first.backend])) return false;
  PolicyOf(want).Refill();  // its reads may move to another backend that hangs
  return true;
}

// Ejecting a backend for its load would only overload the next.
bool Hedger::LostRace(Time now, ReadMode mode, Backend& loser) {
  if (loser.answered_at > now - policy_.Delay(mode) / 2) {
    // This may be the start of a burst. Its losses count slowly, so that its reports can show that.
    pool_.reads().Widen();
    if (loser.loaded() || now < loser.outlier.lost_at() + Backend::kReportLate) return false;
  }
  // CPU quotas stop loaded backends in turn.
  const bool reports = now - loser.heard_at < Backend::kReportLate;
  if (reports && loser.loaded() && pool_.table().Count(LoadedByReads) > 1) return false;
  if (!loser.heard || !loser.outlier.LostRace(now, mode)) return false;
  loser.stalled = true;
  pool_.table().Update(pool_.table().now());
  if (ejected_ != nullptr) ejected_->Add();
  COPPICE_LOG(kInfo, "ejecting backend {:x}: other nodes answer its reads faster",
              loser.state.id.value());
  return true;
}

void Hedger::Probe(Voters& nodes) {
  const Time now = nodes.Now();
  for (const Backend* each : pool_.table().order()) {
    if (each->health >= Health::kSilent || !pool_.table()[each->id].outlier.TakeProbe(now))
      continue;
    const ReadMode mode = each->outlier.probe_mode();
    const Micros timely = std::max(policy_.Delay(mode), kLateRoundTrips * each->round_trip);
    nodes.Send(each->state.id, ProbeRead(mode, now + Outlier::kProbeTimeout),
               std::make_unique<ProbeReplier>(*this, nodes, each->state.id, now + timely));
  }
}

void Hedger::Probed(Time now, NodeId node, bool timely) {
  BackendTable& table = pool_.table();
  const auto needs_relief = table.First([](const Backend& each) {
    return !each.outlier.ejected() && each.reads > 0 && (LoadedByReads(each) || !each.has_room());
  });
  const std::optional<BackendId> id = table.Find(node);
  if (!id || !table[*id].outlier.Probed(now, timely, needs_relief.has_value())) return;
  table.Update(table.now());
  if (readmitted_ != nullptr) readmitted_->Add();
  COPPICE_LOG(kInfo, "readmitting backend {:x}: it answers probes in time", node.value());
}

}  // namespace coppice::proxy
