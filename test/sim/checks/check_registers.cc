#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "common/api/wire/parse.h"
#include "etcd/rpc.pb.h"
#include "test/check/check_keys.h"
#include "test/sim/checks/checks.h"

namespace coppice::sim {
namespace {

using loadgen::History;
using loadgen::Oracle;
using loadgen::Record;
using loadgen::RecordKind;
using loadgen::RecordOutcome;

constexpr std::uint64_t kStepsMax = 3'000'000;  // of one key's search; more is a failure

// What one mutation did to each key that it changed: a write of the register.
void AddWrites(const OpRecord& op, const Oracle& oracle, History& out) {
  for (const std::size_t place : oracle.Tagged(op.tag)) {
    const Oracle::Mutation& done = oracle.mutations()[place];
    if (!done.changed()) continue;
    for (const auto& change : oracle.model().At(done.after)) {
      if (change.kv.key.starts_with(kLeasedKeys)) continue;
      Record& record = out.emplace_back();
      record.kind = change.kv.version == 0 ? RecordKind::kDelete : RecordKind::kPut;
      record.outcome = op.outcome == Outcome::kOk ? RecordOutcome::kOk : RecordOutcome::kUnknown;
      record.client = static_cast<std::uint64_t>(op.client);
      record.invoke = op.invoke;
      record.end = op.end;
      record.key = change.kv.key;
      if (change.kv.version != 0) record.value = change.kv.value;
      record.revision = record.mod_revision = done.after;
    }
  }
}

// The end of a key lease has no client. It deletes its keys between its commit and the first
// response that shows its revision.
void AddLeaseEnds(const Evidence& evidence, History& out) {
  std::set<Revision> ends;
  for (const Oracle::LeaseEnd& end : evidence.oracle.lease_ends()) ends.insert(end.revision);
  for (const Oracle::Mutation& done : evidence.oracle.mutations()) {
    if (!done.changed() || !ends.contains(done.after)) continue;
    for (const auto& change : evidence.oracle.model().At(done.after)) {
      const std::string& key = change.kv.key;
      if (key.starts_with(kLeasedKeys) || IsLockKey(key) || IsPatientKey(key)) continue;
      Record& record = out.emplace_back();
      record.kind = RecordKind::kDelete;
      record.invoke = evidence.committed_at[done.index.value() - 1];
      record.end = evidence.acks.FirstAt(done.after);
      record.outcome = record.end == kNever ? RecordOutcome::kUnknown : RecordOutcome::kOk;
      record.key = key;
      record.revision = record.mod_revision = done.after;
    }
  }
}

// A linearizable or leased range is a read of each key in it.
void AddReads(const OpRecord& op, const std::map<std::string, bool>& keys, History& out) {
  api::ParsedRange parsed;
  etcdserverpb::RangeResponse response;
  if (!api::ParseRange(op.request, parsed).ok() || !response.ParseFromString(op.response)) return;
  const mvcc::RangeOp& range = parsed.op;
  if (range.limit != 0 || range.revision != 0 || range.keys_only || range.count_only ||
      range.filtered()) {
    return;
  }
  std::map<std::string, const mvccpb::KeyValue*> found;
  for (const mvccpb::KeyValue& kv : response.kvs()) found[kv.key()] = &kv;
  for (const auto& [key, there] : keys) {
    if (!range.range.Contains(key)) continue;
    Record& record = out.emplace_back();
    record.kind = RecordKind::kGet;
    record.client = static_cast<std::uint64_t>(op.client);
    record.invoke = op.invoke;
    record.end = op.end;
    record.key = key;
    record.revision = op.revision;
    const auto kv = found.find(key);
    if (kv == found.end()) continue;
    record.value = kv->second->value();
    record.mod_revision = kv->second->mod_revision();
  }
}

}  // namespace

void CheckRegisters(const Evidence& evidence, Findings& findings) {
  History registers;
  for (const auto& op : evidence.history.ops) {
    if (op->mutation && !op->tag.empty()) AddWrites(*op, evidence.oracle, registers);
  }
  AddLeaseEnds(evidence, registers);
  std::map<std::string, bool> keys;
  for (const Record& record : registers) keys[record.key] = true;
  for (const auto& op : evidence.history.ops) {
    if (op->kind != OpKind::kRange || op->outcome != Outcome::kOk) continue;
    if (ReadsCurrentKeys(*op)) AddReads(*op, keys, registers);
  }
  loadgen::CheckReport report;
  loadgen::CheckKeys(registers, kStepsMax, report);
  for (const loadgen::Violation& violation : report.violations) {
    findings.Add("register", 0, violation.rule + ": " + violation.what);
  }
}

}  // namespace coppice::sim
