#include <fmt/format.h>

#include <algorithm>

#include "etcd/rpc.pb.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {
namespace {

Acks AcksOf(const RunHistory& history) {
  Acks acks;
  for (const auto& op : history.ops) {
    if (op->outcome == Outcome::kOk) acks.Add(op->end, op->revision, {op.get(), nullptr});
  }
  for (const auto& stream : history.streams) {
    for (const WatchReply& reply : stream->replies) {
      acks.Add(reply.at, reply.header, {nullptr, stream.get()});
    }
  }
  acks.Seal();
  return acks;
}

void AddCompaction(const OpRecord& op, Acks& acks) {
  if (op.kind != OpKind::kCompact || op.outcome != Outcome::kOk) return;
  etcdserverpb::CompactionRequest request;
  if (request.ParseFromString(op.request)) acks.Add(op.end, request.revision(), {&op, nullptr});
}

Acks CompactionsOf(const RunHistory& history) {
  Acks acks;
  for (const auto& op : history.ops) AddCompaction(*op, acks);
  acks.Seal();
  return acks;
}

}  // namespace

// A call that began just before a restart may count for the old process although the new one served
// it. It then ended after the old one's last watch was created, so no check uses it.
Returned::Returned(const RunHistory& history, const Aftermath& aftermath) : aftermath_(aftermath) {
  for (const auto& op : history.ops) {
    if (op->outcome != Outcome::kOk) continue;
    Marks& marks = marks_[ProcessAt(op->endpoint, op->invoke)];
    marks.revisions.Add(op->end, op->revision, {op.get(), nullptr});
    AddCompaction(*op, marks.compactions);
  }
  for (const auto& stream : history.streams) {
    Marks& marks = marks_[ProcessAt(stream->endpoint, stream->opened)];
    for (const WatchReply& reply : stream->replies) {
      marks.revisions.Add(reply.at, reply.header, {nullptr, stream.get()});
      marks.compactions.Add(reply.at, reply.compact_revision, {nullptr, stream.get()});
    }
  }
  for (auto& [process, marks] : marks_) {
    marks.revisions.Seal();
    marks.compactions.Seal();
  }
}

Returned::Process Returned::ProcessAt(const std::string& endpoint, Time time) const {
  const auto found = aftermath_.starts.find(endpoint);
  if (found == aftermath_.starts.end()) return {endpoint, 0};
  const std::vector<Time>& starts = found->second;
  return {endpoint, std::upper_bound(starts.begin(), starts.end(), time) - starts.begin()};
}

const Returned::Marks& Returned::By(const std::string& endpoint, Time time) const {
  const auto found = marks_.find(ProcessAt(endpoint, time));
  return found == marks_.end() ? none_ : found->second;
}

std::vector<Violation> CheckRun(const RunHistory& history, const Aftermath& aftermath,
                                Coverage& coverage) {
  Findings findings(history);
  if (aftermath.logs.empty() || aftermath.logs[0].first != Index(1)) {
    findings.Add("U2", 0, "no surviving voter has the log from its beginning");
    return findings.Take();
  }
  const auto oracle = loadgen::Oracle::Replay(aftermath.logs[0].entries);
  if (!oracle.ok()) {
    findings.Add(
        "U4", 0,
        fmt::format("the log of {}: {}", aftermath.logs[0].name, MessageOf(oracle.status())));
    return findings.Take();
  }
  const Acks acks = AcksOf(history);
  const Acks compactions = CompactionsOf(history);
  const Returned returned(history, aftermath);
  const Evidence evidence{history,
                          *oracle,
                          acks,
                          compactions,
                          returned,
                          1 / aftermath.clock_rate_min,
                          aftermath.delivery_max,
                          aftermath.clock_rate_max,
                          aftermath.clocks_jump,
                          aftermath.committed_at,
                          aftermath.token_ttl,
                          aftermath.faultless,
                          1 / aftermath.client_clock_rate_min};
  CheckAuth(evidence, findings, coverage);
  CheckOps(evidence, findings);
  CheckCaches(evidence, findings);
  CheckConnections(evidence, findings);
  CheckReadLeases(evidence, findings, coverage);
  CheckWatches(evidence, findings, coverage);
  CheckRegisters(evidence, findings);
  CheckLeases(evidence, findings, coverage);
  CheckLocks(evidence, findings, coverage);
  CheckStores(*oracle, aftermath, findings);
  return findings.Take();
}

}  // namespace coppice::sim
