#include "proxy/requests/revision_gate.h"

#include <algorithm>
#include <memory>

#include "common/api/relayed.h"
#include "proxy/requests/probe_read.h"

namespace coppice::proxy {
namespace {

// A backend lags if it needs longer. The rest of the wait is left for the leader's probe.
constexpr Micros kBackendLags = OwnRevision::kWait / 3;
constexpr Micros kRevisionProbeTimeout = kSecond;

}  // namespace

class RevisionGate::ProbeReplier final : public api::Replier {
 public:
  ProbeReplier(RevisionGate& gate, ProbeKey key) : gate_(gate), key_(std::move(key)) {}
  ~ProbeReplier() override { gate_.probes_.erase(key_); }

  void Ok(std::span<const std::string_view> pieces, const api::Served& /*served*/) override {
    api::ResponseHeader header;
    api::ReadResponseHeader(api::Method::kRange, pieces.front(), header);
    const Revision revision = std::max(header.revision, key_.second);
    BackendTable& table = gate_.pool_.table();
    if (const auto id =
            table.First([this](const Backend& each) { return each.state.id == key_.first; })) {
      table[*id].state.revision = std::max(table[*id].state.revision, revision);
      table[*id].heard_at = gate_.nodes_.Now();
    }
    gate_.waiting_.Reached(revision);
    gate_.turns_.Now();
  }
  void Fail(const Status& /*status*/) override {}
  void FailNotProposed(const Status& /*status*/) override {}
  void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {}

 private:
  RevisionGate& gate_;
  const ProbeKey key_;
};

std::optional<BackendId> RevisionGate::Pass(std::uint32_t slot, OwnRevision own, BackendId usual,
                                            Want& want) {
  const BackendTable& table = pool_.table();
  const replica::NodeState& state = table[usual].state;
  reached_ = table[usual].revision();
  want.own_revision = own.revision;
  if (reached_ >= own.revision) return usual;

  const Time now = nodes_.Now();
  const std::optional<BackendId> leader = table.leader();
  const Time until = WaitUntil(own, table[usual].round_trip);
  const Time lags_at = std::min(own.since, OldestProbe(state.id)) + kBackendLags;
  const bool lags = now >= lags_at;
  if (const std::optional<BackendId> other = pool_.reads().ChooseHeardSince(want, own.since)) {
    // While reads are spread, the usual backend changes with each try.
    const bool spread = want.costly || pool_.reads().spreading();
    if (lags || (spread && table[*other].has_room() && table[*other].rank <= table[usual].rank))
      return other;
  }
  want.own_revision = 0;
  if (now >= until) return usual;
  waiting_.AwaitRevision(slot, own.revision, lags ? until : lags_at);
  Probe(state.id, own.revision);
  if (lags && leader) Probe(table[*leader].state.id, own.revision);
  return std::nullopt;
}

bool RevisionGate::Missed(BackendId backend, Revision revision, Revision seen) {
  Backend& row = pool_.table()[backend];
  row.answered_revision = std::max(row.answered_revision, revision);
  if (revision >= seen) return false;
  if (!row.behind() && row.revision() < seen) {
    row.missed_revision = seen;
    Probe(row.state.id, seen);  // it may get no read until then, and reports only every 100 ms
  }
  return true;
}

bool RevisionGate::MayReach(const OwnRevision& seen) const {
  const auto has_it = [&seen](const Backend& each) {
    return each.health < Health::kSilent && each.revision() >= seen.revision;
  };
  return nodes_.Now() < WaitUntil(seen, 0) || pool_.table().First(has_it).has_value();
}

Time RevisionGate::WaitUntil(const OwnRevision& own, Micros without_leader) const {
  const std::optional<BackendId> leader = pool_.table().leader();
  return own.WaitUntil(leader ? pool_.table()[*leader].round_trip : without_leader);
}

Time RevisionGate::OldestProbe(NodeId node) const {
  const auto first = probes_.lower_bound({node, 0});
  return first != probes_.end() && first->first.first == node ? first->second : kNever;
}

void RevisionGate::Probe(NodeId node, Revision revision) {
  const ProbeKey key{node, revision};
  const auto covering = probes_.lower_bound(key);
  if (covering != probes_.end() && covering->first.first == node) return;
  probes_.emplace(key, nodes_.Now());
  api::Request request = ProbeRead(ReadMode::kSerializable, nodes_.Now() + kRevisionProbeTimeout);
  request.consistency.min_revision = revision;
  nodes_.Send(node, request, std::make_unique<ProbeReplier>(*this, key));
}

}  // namespace coppice::proxy
