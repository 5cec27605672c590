#include "client/ctl/history/writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

namespace coppice::ctl {
namespace {

constexpr std::size_t kServerRequestBytes = 3U << 19;  // the default --max-request-bytes
constexpr std::size_t kRequestHeaderBytes = 2048;      // etcd counts the user's name, for example
constexpr int kFruitlessAttemptsMax = 5;
constexpr std::chrono::milliseconds kRepairPause(200);

bool RefusesSize(const Status& status) {
  return Mentions(status, "request is too large") || Mentions(status, "larger than max");
}

void SettleRepairs(std::span<KeyRepair> batch, KeyRepair::State state) {
  for (KeyRepair& repair : batch) {
    if (repair.pending()) repair.state = state;
  }
}

// A server checks the rights for both branches, and without a comparison this one never runs.
etcdserverpb::TxnRequest RightsProbe(std::span<const KeyRepair> batch) {
  etcdserverpb::TxnRequest txn;
  for (const KeyRepair& repair : batch) {
    if (!repair.pending()) continue;
    etcdserverpb::PutRequest& put = *txn.add_failure()->mutable_request_put();
    put.set_key(repair.key);
    put.set_ignore_value(true);
    put.set_lease(repair.lease);
    put.set_ignore_lease(repair.lease == 0);
  }
  return txn;
}

// Says whether the key or its lease caused the refusal of a probe with one put.
std::string MissingRight(client::Client& client, etcdserverpb::TxnRequest probe) {
  etcdserverpb::PutRequest& put = *probe.mutable_failure(0)->mutable_request_put();
  const std::string key = ShownBytes(put.key(), false);
  const std::int64_t lease = put.lease();
  put.clear_lease();
  if (lease == 0 || Mentions(client.Txn(probe).status, "permission denied")) {
    return "the user may not write " + key;
  }
  return fmt::format("{} needs lease {:016x}, which also holds a key that the user may not write",
                     key, lease);
}

}  // namespace

RepairWriter::RepairWriter(HistoryReader& reader, const Spool& spool, SpaceGuard& space,
                           std::size_t request_bytes_max, LeasePolicy leases)
    : reader_(reader),
      spool_(spool),
      space_(space),
      leases_(leases),
      limits_{reader.txn_ops_max(),
              request_bytes_max > 0 ? request_bytes_max : kServerRequestBytes} {
  limits_.bytes -= std::min(limits_.bytes, kRequestHeaderBytes);
}

TxnLimits RepairWriter::limits() const {
  return {std::min(limits_.ops, reader_.txn_ops_max()), limits_.bytes};
}

Outcome RepairWriter::Check(std::span<KeyRepair> repairs, Revision revision) {
  // Ended leases are dropped first, so that a repeated run finds its keys already in place.
  if (Outcome failed = leases_.without_lease ? CheckLeases(repairs) : Outcome()) return failed;
  std::vector<KeyRepair*> pending;
  std::vector<std::string_view> keys;
  for (KeyRepair& repair : repairs) {
    if (!repair.pending()) continue;
    pending.push_back(&repair);
    keys.emplace_back(repair.key);
  }
  std::string value;
  const auto judge = [&](std::size_t index, const mvccpb::KeyValue* current) -> Outcome {
    KeyRepair& repair = *pending[index];
    if (current != nullptr) {
      if (Outcome failed = spool_.Read(repair.value, value)) return failed;
    }
    repair.state = JudgeRepair(repair, value, current, leases_);
    return {};
  };
  if (Outcome failed = reader_.Lookup(keys, revision, judge)) return failed;
  if (Outcome failed = leases_.without_lease ? Outcome() : CheckLeases(repairs)) return failed;
  for (KeyRepair* repair : pending) {
    if (repair->pending() && repair->lease != 0 && !leases_.include_leased) {
      repair->state = KeyRepair::State::kLeased;
    }
  }
  return {};
}

Outcome RepairWriter::CheckLeases(std::span<KeyRepair> repairs) {
  std::unordered_map<std::int64_t, bool> ended;
  for (KeyRepair& repair : repairs) {
    if (!repair.pending() || repair.lease == 0) continue;
    if (!ended.contains(repair.lease)) {
      etcdserverpb::LeaseTimeToLiveRequest request;
      request.set_id(repair.lease);
      const auto result = reader_.client().Call<etcdserverpb::LeaseTimeToLiveResponse>(
          Kind::kRead, {}, Unary(&LeaseStub::LeaseTimeToLive, request));
      if (!result.ok()) return reader_.Report(result);
      ended[repair.lease] = result.reply.ttl() < 0;
    }
    if (!ended[repair.lease]) continue;
    if (leases_.without_lease) {
      repair.lease = 0;
      repair.lease_dropped = true;
    } else {
      repair.state = KeyRepair::State::kLeaseEnded;
    }
  }
  return {};
}

Outcome RepairWriter::CheckRights(std::span<KeyRepair> repairs) {
  std::size_t ops_max = limits().ops;  // halved to find a key that is denied
  while (!repairs.empty()) {
    std::span<KeyRepair> batch =
        NextBatch(repairs, {std::min(ops_max, limits().ops), limits().bytes});
    // Servers check even the branch that does not run against their quota.
    if (Outcome failed = space_.Admit(batch, false)) return failed;
    const etcdserverpb::TxnRequest txn = RightsProbe(batch);
    const auto result = reader_.client().Txn(txn);
    if (txn.failure_size() > 1 && Shrink(result.status, txn)) continue;
    if (!txn.failure().empty() && Mentions(result.status, "permission denied")) {
      ops_max = static_cast<std::size_t>(txn.failure_size()) / 2;
      if (ops_max > 0) continue;
      return Error(fmt::format(
          "{}: {}. Nothing was written; narrow the plan with --prefix, or run it as another user",
          Explain(result.status), MissingRight(reader_.client(), txn)));
    }
    if (!result.ok()) return reader_.Report(result);
    repairs = repairs.subspan(batch.size());
  }
  return {};
}

std::size_t RepairWriter::CountTransactions(std::span<KeyRepair> repairs) const {
  std::size_t count = 0;
  for (; !repairs.empty(); ++count) repairs = repairs.subspan(NextBatch(repairs, limits()).size());
  return count;
}

Outcome RepairWriter::Build(std::span<const KeyRepair> batch, etcdserverpb::TxnRequest& txn) const {
  for (const KeyRepair& repair : batch) {
    if (!repair.pending()) continue;
    std::string value;
    if (Outcome failed = spool_.Read(repair.value, value)) return failed;
    AddRepair(repair, std::move(value), txn);
  }
  return {};
}

bool RepairWriter::Shrink(const Status& refusal, const etcdserverpb::TxnRequest& txn) {
  if (RefusesSize(refusal)) {
    limits_.bytes = txn.ByteSizeLong() / 2;
    return true;
  }
  if (!Mentions(refusal, "too many operations")) return false;
  limits_.ops = static_cast<std::size_t>(txn.success_size() + txn.failure_size()) / 2;
  return true;
}

Outcome RepairWriter::WriteNext(std::span<KeyRepair>& rest, bool atomic) {
  std::span<KeyRepair> batch = atomic ? rest : NextBatch(rest, limits());
  if (Outcome failed = space_.Admit(batch, atomic)) return failed;
  for (int fruitless = 0;;) {
    etcdserverpb::TxnRequest txn;
    if (Outcome failed = Build(batch, txn)) return failed;
    if (txn.success().empty()) break;
    const auto result = reader_.client().Txn(txn);
    if (result.ok() && result.reply.succeeded()) {
      last_revision_ = result.reply.header().revision();
      if (first_revision_ == 0) first_revision_ = last_revision_;
      SettleRepairs(batch, KeyRepair::State::kWritten);
    } else if (txn.success_size() > 1 && Shrink(result.status, txn)) {
      if (atomic) {
        return Error(Explain(result.status) +
                     "; set --max-txn-ops and --max-request-bytes to the server's limits");
      }
      batch = NextBatch(batch, limits());
    } else if (RefusesSize(result.status)) {
      SettleRepairs(batch, KeyRepair::State::kTooLarge);
    } else if (result.outcome == client::Outcome::kNotDone &&
               !Mentions(result.status, "lease not found")) {
      return Error(Explain(result.status));
    } else {
      const auto dropped = std::ranges::count_if(batch, &KeyRepair::lease_dropped);
      // At its own revision, a failed guard shows even if the key has been deleted again. That
      // revision may be compacted by now.
      if (!result.ok() || Check(batch, result.reply.header().revision()).has_value()) {
        if (Outcome failed = Check(batch)) return failed;
      }
      if (std::ranges::count_if(batch, &KeyRepair::pending) < txn.success_size()) continue;
      if (std::ranges::count_if(batch, &KeyRepair::lease_dropped) > dropped) continue;
      if (++fruitless == kFruitlessAttemptsMax) {
        return Error(result.ok() ? "another client keeps creating and deleting these keys"
                                 : Explain(result.status));
      }
      std::this_thread::sleep_for(kRepairPause);
    }
  }
  space_.Charge(reader_.client().session().revision());
  rest = rest.subspan(batch.size());
  return {};
}

}  // namespace coppice::ctl
