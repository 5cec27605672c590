#include "test/check/check_connections.h"

#include "common/api/own_revision.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {

// A voter or learner has one store, so its connections have no excuse. A proxy's wait may end early
// if its clock jumps.
void CheckConnections(const Evidence& evidence, Findings& findings) {
  loadgen::History at_stores;
  loadgen::History at_proxies;
  for (const auto& op : evidence.history.ops) {
    if (op->outcome != Outcome::kOk) continue;
    const bool reads = !op->mutation && (op->kind == OpKind::kRange || op->kind == OpKind::kTxn);
    if (!reads && op->kind != OpKind::kPut) continue;
    loadgen::Record& call = (op->role == NodeRole::kProxy ? at_proxies : at_stores).emplace_back();
    call.kind = reads ? loadgen::RecordKind::kGet : loadgen::RecordKind::kPut;
    call.client = static_cast<std::uint64_t>(op->client);
    call.connection = op->connection;
    call.invoke = op->invoke;
    call.end = op->end;
    call.mode = op->consistency.mode;
    call.revision = op->revision;
  }
  loadgen::CheckReport report;
  loadgen::CheckConnections(at_stores, kNever, report);
  const Micros wait = evidence.clocks_jump ? 0 : evidence.TrueMin(OwnRevision::kWait);
  loadgen::CheckConnections(at_proxies, wait, report);
  for (const loadgen::Violation& violation : report.violations) {
    findings.Add(violation.rule, 0, violation.what);
  }
}

}  // namespace coppice::sim
