#include "client/ctl/history/plan.h"

#include <fmt/format.h>

#include <utility>

#include "client/ctl/text.h"
#include "common/base/coding.h"
#include "common/base/printable.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {

bool IsLockKey(std::string_view key, std::int64_t lease) {
  return lease != 0 && key.ends_with(fmt::format("/{:x}", lease));
}

KeyRepair::State JudgeRepair(const KeyRepair& repair, std::string_view value,
                             const mvccpb::KeyValue* current, LeasePolicy policy) {
  const bool same = current == nullptr ? repair.remove
                                       : !repair.remove && current->value() == value &&
                                             current->lease() == repair.lease;
  if (same) return KeyRepair::State::kUnneeded;
  const Revision modified = current == nullptr ? 0 : current->mod_revision();
  if (modified != repair.expected) return KeyRepair::State::kChanged;
  // Only a put changes a key's lease, so the guard on the mod revision keeps this verdict true.
  const std::int64_t lease = current == nullptr ? 0 : current->lease();
  if (repair.was_lock || IsLockKey(repair.key, lease)) return KeyRepair::State::kLock;
  if (lease != 0 && !policy.include_leased) return KeyRepair::State::kLeased;
  return KeyRepair::State::kPending;
}

std::span<KeyRepair> NextBatch(std::span<KeyRepair> repairs, TxnLimits limits) {
  TxnLimits used;
  for (std::size_t i = 0; i < repairs.size(); ++i) {
    if (!repairs[i].pending()) continue;
    used = {used.ops + 1, used.bytes + repairs[i].request_bytes()};
    if (used.ops > 1 && (used.ops > limits.ops || used.bytes > limits.bytes)) {
      return repairs.first(i);
    }
  }
  return repairs;
}

void AddRepair(const KeyRepair& repair, std::string value, etcdserverpb::TxnRequest& txn) {
  etcdserverpb::Compare& guard = *txn.add_compare();
  guard.set_key(repair.key);
  guard.set_target(etcdserverpb::Compare::MOD);
  guard.set_mod_revision(repair.expected);
  if (repair.remove) return txn.add_success()->mutable_request_delete_range()->set_key(repair.key);
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(repair.key);
  put.set_value(std::move(value));
  put.set_lease(repair.lease);
}

bool ParseRevisions(std::string_view text, Revision& first, Revision& last) {
  const auto parse = [](std::string_view part, Revision& out) {
    part = process::TrimValue(part);
    return ParseWhole(part, 10, out);
  };
  const std::size_t dots = text.find("..");
  return parse(text.substr(0, dots), first) &&
         parse(dots == std::string_view::npos ? text : text.substr(dots + 2), last) && first > 0 &&
         first <= last;
}

std::string ShownBytes(std::string_view bytes, bool hex) {
  return fmt::format("\"{}\"", hex ? HexEscape(bytes) : Printable(bytes));
}

std::string CountOf(std::size_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string RepairLine(const KeyRepair& repair, bool hex) {
  const std::string key = ShownBytes(repair.key, hex);
  switch (repair.state) {
    case KeyRepair::State::kChanged:
      return fmt::format("  skip    {}: changed since", key);
    case KeyRepair::State::kLock:
      return fmt::format("  skip    {}: belongs to a lock or election", key);
    case KeyRepair::State::kLeased:
      return fmt::format("  skip    {}: has a lease", key);
    case KeyRepair::State::kLeaseEnded:
      return fmt::format("  skip    {}: lease {:016x} has ended", key, repair.lease);
    case KeyRepair::State::kTooLarge:
      return fmt::format("  skip    {}: too large for a transaction", key);
    default:
      if (repair.remove) return fmt::format("  delete  {}", key);
      return fmt::format("  {:<7} {} ({}){}", repair.expected == 0 ? "restore" : "revert", key,
                         HumanBytes(repair.value.bytes),
                         repair.lease_dropped ? " without its lease" : "");
  }
}

}  // namespace coppice::ctl
