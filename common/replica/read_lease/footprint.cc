#include "common/replica/read_lease/footprint.h"

#include <algorithm>
#include <memory>
#include <variant>

#include "common/auth/change.h"
#include "common/base/mutant.h"
#include "common/mvcc/leases.h"

namespace coppice::replica {
namespace {

// A key lease with more keys than this is assumed to touch every prefix.
constexpr int kLeaseKeysLookedAtMax = 1000;

bool AddCovering(PrefixSet covering, PrefixSet& set) {
  set |= covering;
  return covering != 0;
}

bool AddReadsOf(const LeasedPrefixes& list, const mvcc::TxnOp& txn, PrefixSet& set) {
  const auto compare_is_covered = [&](const mvcc::Compare& compare) {
    return AddCovering(list.Covering(compare.range), set);
  };
  const auto op_is_covered = [&](const mvcc::Op& op) {
    if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnOp>>(&op)) {
      return AddReadsOf(list, **nested, set);
    }
    const auto* range = std::get_if<mvcc::RangeOp>(&op);
    return range != nullptr && AddCovering(PrefixesRead(list, *range), set);
  };
  return std::all_of(txn.compares.begin(), txn.compares.end(), compare_is_covered) &&
         std::all_of(txn.success.begin(), txn.success.end(), op_is_covered) &&
         std::all_of(txn.failure.begin(), txn.failure.end(), op_is_covered);
}

// It has an overload for every command, so that a new one does not compile without a decision.
struct FootprintVisitor {
  Footprint operator()(const mvcc::PutOp& op) const {
    const PrefixSet set = list.Containing(op.key);
    return {set, op.lease != 0 ? set : 0};
  }
  Footprint operator()(const mvcc::DeleteOp& op) const { return {list.Overlapping(op.range)}; }
  Footprint operator()(const std::unique_ptr<mvcc::TxnOp>& txn) const { return (*this)(*txn); }
  Footprint operator()(const mvcc::TxnOp& txn) const {
    Footprint all;
    for (const mvcc::Op& op : txn.success) all.Add(std::visit(*this, op));
    for (const mvcc::Op& op : txn.failure) all.Add(std::visit(*this, op));
    return all;
  }
  Footprint operator()(const mvcc::LeaseRevokeOp& op) const {
    if (COPPICE_MUTANT(kNoRecallAtExpiry) && op.granted != Index()) return {};
    PrefixSet set = attaching;
    int left = kLeaseKeysLookedAtMax;
    store.Visit([&](const mvcc::ReadView& view) {
      mvcc::VisitLeaseKeys(view, op.id, [&](std::string_view key) {
        set |= left-- > 0 ? list.Containing(key) : list.All();
        return set != list.All();
      });
    });
    return {set};
  }
  // A tick only expires idle tokens, which a holder may accept until it has applied the tick.
  Footprint operator()(const mvcc::AuthOp& op) const {
    auth::Change change;
    const bool tick = auth::DecodeChange(op, change) && change.kind == auth::Change::Kind::kTick;
    return {tick ? 0 : list.All()};
  }
  Footprint operator()(const mvcc::ReadLeaseOp& /*op*/) const { return {list.All()}; }
  Footprint operator()(const mvcc::MirrorOp& /*op*/) const { return {list.All()}; }
  Footprint operator()(const mvcc::AttachOp& /*op*/) const { return {list.All()}; }
  Footprint operator()(const mvcc::RangeOp& /*op*/) const { return {}; }
  Footprint operator()(const mvcc::CompactOp& /*op*/) const { return {}; }
  Footprint operator()(const mvcc::AlarmOp& /*op*/) const { return {}; }
  Footprint operator()(const mvcc::LeaseGrantOp& /*op*/) const { return {}; }
  Footprint operator()(const mvcc::LeaseCheckpointOp& /*op*/) const { return {}; }

  const LeasedPrefixes& list;
  const mvcc::Store& store;
  PrefixSet attaching;
};

}  // namespace

PrefixSet PrefixesRead(const LeasedPrefixes& list, const mvcc::RangeOp& op) {
  return op.revision == 0 ? list.Covering(op.range) : 0;
}

PrefixSet PrefixesRead(const LeasedPrefixes& list, const mvcc::TxnOp& txn) {
  PrefixSet set = 0;
  return AddReadsOf(list, txn, set) ? set : 0;
}

Footprint FootprintOf(const LeasedPrefixes& list, std::string_view payload,
                      const mvcc::Store& store, PrefixSet attaching) {
  mvcc::Command command;
  if (!mvcc::DecodeCommand(payload, command)) return {list.All(), list.All()};
  return std::visit(FootprintVisitor{list, store, attaching}, command);
}

}  // namespace coppice::replica
