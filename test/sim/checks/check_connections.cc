#include "test/check/check_connections.h"

#include "common/base/own_revision.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {

// A voter or learner has one store, so its connections have no excuse. A proxy's wait may end early
// if its clock jumps.
void CheckConnections(const Evidence& evidence, Findings& findings) {
  loadgen::History at_stores;
  loadgen::History at_proxies;
  for (const auto& op : evidence.history.ops) {
    if (op->mutation || op->outcome != Outcome::kOk) continue;
    if (op->kind != OpKind::kRange && op->kind != OpKind::kTxn) continue;
    loadgen::Record& read = (op->role == NodeRole::kProxy ? at_proxies : at_stores).emplace_back();
    read.client = static_cast<std::uint64_t>(op->client);
    read.connection = op->connection;
    read.invoke = op->invoke;
    read.end = op->end;
    read.mode = op->consistency.mode;
    read.revision = op->revision;
  }
  loadgen::CheckReport report;
  loadgen::CheckConnections(at_stores, kNever, report);
  if (!evidence.clocks_jump) {
    loadgen::CheckConnections(at_proxies, evidence.TrueMin(OwnRevision::kWait), report);
  }
  for (const loadgen::Violation& violation : report.violations) {
    findings.Add(violation.rule, 0, violation.what);
  }
}

}  // namespace coppice::sim
