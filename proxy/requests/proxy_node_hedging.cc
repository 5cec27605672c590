// The part of ProxyNode that hedges late reads, and ejects and probes slow backends (ADR 0033).
#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "common/base/coding.h"
#include "common/base/log.h"
#include "proxy/requests/group_replier.h"
#include "proxy/requests/proxy_node.h"

namespace coppice::proxy {
namespace {

constexpr std::size_t kHedgedAtOnceMax = 1000;  // late reads that one turn looks at
constexpr Micros kLateRoundTrips = 3;           // a read at a far backend is not late sooner

// A RangeRequest that counts the first possible key.
std::string ProbeBytes() {
  std::string bytes;
  PutBytesField(bytes, 1, std::string_view("\0", 1));
  PutIntField(bytes, 9, 1);  // count_only
  return bytes;
}

}  // namespace

// Reports a probe's success. The router takes a probe without a result for a late one.
class ProxyNode::ProbeReplier final : public api::Replier {
 public:
  ProbeReplier(ProxyNode& node, NodeId backend, Time timely_until)
      : node_(node), backend_(backend), timely_until_(timely_until) {}

  void Ok(std::span<const std::string_view> /*pieces*/, const api::Served& /*served*/) override {
    node_.Probed(backend_, node_.loop_.now() <= timely_until_);
  }
  void Fail(const Status& /*status*/) override {}
  void FailNotProposed(const Status& /*status*/) override {}
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}

 private:
  ProxyNode& node_;
  const NodeId backend_;
  const Time timely_until_;
};

void ProxyNode::AddHedgingMetrics(metrics::Registry& registry) {
  counters_.hedged = &registry.AddCounter("coppice_proxy_hedged_total",
                                          "Late reads that were also sent to a second backend");
  counters_.hedges_won = &registry.AddCounter("coppice_proxy_hedges_won_total",
                                              "Hedged reads that the second backend answered");
  counters_.ejected = &registry.AddCounter("coppice_proxy_ejections_total",
                                           "Times that a backend was ejected for slow reads");
  counters_.readmitted = &registry.AddCounter("coppice_proxy_readmissions_total",
                                              "Times that an ejected backend passed its probes");
}

void ProxyNode::HedgeLate(Time now) {
  for (std::size_t left = kHedgedAtOnceMax; left > 0 && late_.next() <= now; --left) {
    const std::uint32_t slot = *late_.TakeDue(now);
    const GroupId id{slot, trips_[slot].generation};
    const Trip& trip = TripOf(id);
    if (coalescer_.Find(id) == nullptr) continue;
    // The backend keeps up and this read is expensive. It would be as expensive anywhere.
    if (pool_.router().AnsweredLater(trip.sent_to, trip.want.mode, trip.sent_at)) continue;
    if (const Time again = Hedge(id, now); again != kNever) late_.Add(slot, again);
  }
}

// The group stays written, so no client joins it, and both copies are sent after all of its clients
// arrived. Either answer therefore has the consistency that they asked for.
Time ProxyNode::Hedge(GroupId id, Time now) {
  Trip& trip = TripOf(id);
  const Router& router = pool_.router();
  const Time expected = trip.sent_at + kLateRoundTrips * router.RoundTrip(trip.sent_to);
  if (now < expected) return expected;
  const Micros delay = hedging_.Delay(trip.want.mode);
  const Time later = now + std::max(delay, now - trip.sent_at) / 2;
  if (!hedging_.HasBudget()) return later;
  // Load is no reason to hedge: a backend that still answers may be busy, and so may the others.
  const bool answers = router.AnsweredSince(trip.sent_to, now - delay);
  if (answers && router.Saturated(trip.sent_to)) return later;
  const std::optional<BackendId> second = router.ChooseForHedge(trip.want, trip.sent_to);
  if (!second || (answers && !router.HasRoom(*second))) return later;
  // A distant backend is worth asking only once the read has waited longer than the trip there.
  const Time worthwhile = trip.sent_at + router.RoundTrip(*second) * 3 / 2;
  if (now < worthwhile) return worthwhile;
  hedging_.Spend();
  Count(counters_.hedged);
  trip.hedged_to = *second;
  trip.hedged_at = now;
  pool_.Send(*second, *coalescer_.Find(id),
             std::make_unique<GroupReplier>(*this, id, trip.attempt, *second, /*hedge=*/true));
  return kNever;
}

void ProxyNode::NoteAnswer(GroupId id, bool hedge, bool by_lease) {
  const Trip& trip = TripOf(id);
  if (!trip.may_hedge) return;
  const Time now = loop_.now();
  const Time sent_at = hedge ? trip.hedged_at : trip.sent_at;
  // A read that a lease served says nothing about the latency of ReadIndex rounds.
  const ReadMode mode = by_lease ? ReadMode::kSerializable : trip.want.mode;
  hedging_.Answered(now, mode, now - sent_at);
  pool_.router().Answered(hedge ? trip.hedged_to : trip.sent_to, mode, sent_at, now);
  if (!hedge) return;
  Count(counters_.hedges_won);
  const bool twice_as_fast = 2 * (now - trip.hedged_at) <= now - trip.sent_at;
  if (twice_as_fast && pool_.router().LostRace(trip.sent_to, trip.want.mode, now)) {
    Ejected(trip.sent_to);
  }
}

// Its reads move instead of waiting for the hedge budget. Each moves once only, so that a long one
// is not started again and again.
void ProxyNode::Ejected(BackendId backend) {
  Count(counters_.ejected);
  COPPICE_LOG(kInfo, "ejecting backend {:x}: other nodes answer its reads faster",
              pool_.router().StateOf(backend)->id.value());
  pool_.Withdraw(backend, [this](const api::Replier& replier) {
    const auto& sent = static_cast<const GroupReplier&>(replier);
    if (!sent.IsAwaited()) return true;
    const Trip& trip = TripOf(sent.id());
    return trip.may_hedge && trip.tries == 1 && trip.hedged_at == 0;
  });
}

void ProxyNode::OnTick() {
  const Time now = loop_.now();
  for (const Router::Probe& probe : pool_.router().TakeProbes(now)) {
    const std::string bytes = ProbeBytes();
    api::Request request;
    request.method = api::Method::kRange;
    request.bytes = bytes;
    request.principal = api::kClusterPrincipal;
    request.consistency.mode = probe.mode;
    request.deadline = now + Outlier::kProbeTimeout;
    const Micros timely = std::max(hedging_.Delay(probe.mode), kLateRoundTrips * probe.round_trip);
    Send(probe.node, request, std::make_unique<ProbeReplier>(*this, probe.node, now + timely));
  }
}

void ProxyNode::Probed(NodeId node, bool timely) {
  const std::optional<BackendId> backend = pool_.router().Find(node);
  if (!backend || !pool_.router().Probed(*backend, timely, loop_.now())) return;
  Count(counters_.readmitted);
  COPPICE_LOG(kInfo, "readmitting backend {:x}: it answers probes in time", node.value());
}

}  // namespace coppice::proxy
