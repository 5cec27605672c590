#include "common/mvcc/cost.h"

#include <algorithm>
#include <memory>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "common/mvcc/reader.h"

namespace coppice::mvcc {
namespace {

// In keys walked over, which take about 50 ns each.
constexpr std::uint64_t kSeekKeys = 32;    // to find where a range begins and ends
constexpr std::uint64_t kOldRowKeys = 64;  // to read a row from the engine
// What a superseded version may have, as the index does not know: the largest request by default.
constexpr std::uint64_t kOldRowBytes = 3U << 19;
// A large result counts as keys too, so that a worker builds it. A few keys cannot return much, and
// are spared the lookups.
constexpr std::uint64_t kReturnedBytesPerKey = 16U << 10;
constexpr std::uint64_t kUnmeasuredKeys = 16;

// Below the children [from, to). Leaves count as full, so that none has to be looked at.
std::uint64_t KeysBelow(const Inner& node, int from, int to, std::uint64_t max) {
  if (from >= to) return 0;
  if (node.children[from]->leaf) return static_cast<std::uint64_t>(to - from) * kFanout;
  std::uint64_t keys = 0;
  for (int i = from; i < to && keys < max; ++i) {
    const auto& child = static_cast<const Inner&>(*node.children[i]);
    keys += KeysBelow(child, 0, child.count, max - keys);
  }
  return keys;
}

// From `begin` on and below `end`; null: without that bound.
std::uint64_t KeysBetween(const Node& node, const std::string_view* begin,
                          const std::string_view* end, std::uint64_t max) {
  if (node.leaf) {
    const auto& leaf = static_cast<const Leaf&>(node);
    bool equal = false;
    const int low = begin == nullptr ? 0 : LowerBound(leaf, *begin, equal);
    const int high = end == nullptr ? leaf.count : LowerBound(leaf, *end, equal);
    return static_cast<std::uint64_t>(std::max(0, high - low));
  }
  const auto& inner = static_cast<const Inner&>(node);
  const int low = begin == nullptr ? 0 : ChildOf(inner, *begin);
  const int high = end == nullptr ? inner.count - 1 : ChildOf(inner, *end);
  if (low == high) return KeysBetween(*inner.children[low], begin, end, max);
  return KeysBetween(*inner.children[low], begin, nullptr, max) +
         KeysBelow(inner, low + 1, high, max) +
         KeysBetween(*inner.children[high], nullptr, end, max);
}

std::uint64_t BytesOfKey(const Inner& root, std::string_view key) {
  const Slot* slot = Find(root, key);
  return slot == nullptr || slot->record->tombstone() ? 0 : FramedSize(*slot->record);
}

// Adds up what a command does, and may stop once it is too much.
class Counter {
 public:
  struct Options {
    bool results = true;         // they are wanted
    bool bytes = true;           // count them too
    bool all_values = true;      // are in memory
    bool one_pass_free = false;  // to delete, over the whole index, beside `keys_max`
    std::uint64_t keys_max = 0;
  };
  Counter(const Inner& root, const Options& options) : root_(root), options_(options) {}

  void Add(const RangeOp& op) {
    if (!options_.results || op.range.Empty()) return;
    const std::uint64_t keys = KeysRead(op);
    work_.read += keys;
    const bool sorted = op.revision <= 0 && op.limit > 0 && !InKeyOrder(op);
    if (!options_.bytes || (sorted && TooMany())) return;
    // The estimate for a sorted range visits its leaves, and does so for every branch.
    estimated_ += keys;
    const bool coarse = sorted && estimated_ > 2 * options_.keys_max;
    const std::uint64_t bytes = coarse ? Extent(root_, op.range).bytes : BytesReturned(root_, op);
    work_.bytes += bytes;
    if (op.revision > 0 || op.count_only) return;
    if (op.sort_target == SortTarget::kValue) {
      AddValues(keys, Extent(root_, op.range).bytes);
    } else if (!op.keys_only) {
      AddValues(op.limit > 0 ? std::min(keys, static_cast<std::uint64_t>(op.limit)) : keys, bytes);
    }
  }
  void Add(const PutOp& op) {
    ++work_.read;
    if (!options_.bytes || (!op.prev_kv && !op.ignore_value)) return;
    const std::uint64_t size = BytesOfKey(root_, op.key);
    work_.bytes += (op.prev_kv ? size : 0) + (op.ignore_value ? size : 0);
    AddValues(1, size);
  }
  void Add(const DeleteOp& op) {
    const std::uint64_t keys = KeysOfRange(op.range);
    work_.deleted += keys;
    if (!op.prev_kv || !options_.bytes) return;
    const std::uint64_t bytes = Extent(root_, op.range).bytes;
    work_.bytes += bytes;
    AddValues(keys, bytes);
  }
  void Add(const std::unique_ptr<TxnOp>& txn) { Add(*txn); }
  void Add(const TxnOp& txn) {
    for (const Compare& compare : txn.compares) {
      if (TooMany()) return;
      const bool from_disk = compare.target == CompareTarget::kValue && !options_.all_values;
      work_.read += KeysOfRange(compare.range) * (from_disk ? kOldRowKeys : 1);
    }
    // One branch runs, and which one may change before the command is applied.
    const Work before = work_;
    AddBranch(txn.success);
    const Work success = std::exchange(work_, before);
    AddBranch(txn.failure);
    work_ = {std::max(work_.read, success.read), std::max(work_.deleted, success.deleted),
             std::max(work_.bytes, success.bytes), std::max(work_.values, success.values)};
  }
  void Add(const CompactOp& /*op*/) {}
  void Add(const AlarmOp& /*op*/) {}
  // A lease has to end, however many keys go with it.
  void Add(const LeaseGrantOp& /*op*/) {}
  void Add(const LeaseRevokeOp& /*op*/) {}
  void Add(const LeaseCheckpointOp& /*op*/) {}
  void Add(const AuthOp& /*op*/) {}
  void Add(const ReadLeaseOp& /*op*/) {}
  void Add(const MirrorOp& /*op*/) {}
  void Add(const AttachOp& /*op*/) {}

  bool TooMany() const {
    if (keys() <= options_.keys_max) return false;
    if (!options_.one_pass_free) return true;
    const auto live = static_cast<std::uint64_t>(Total(root_).live);
    return keys() - std::min(work_.deleted, live) > options_.keys_max;
  }
  std::uint64_t keys() const { return work_.read + work_.deleted; }
  std::uint64_t bytes() const { return work_.bytes; }
  // Never too many: the bound of an answer's bytes is one of its values too.
  std::uint64_t values() const { return work_.values; }

 private:
  struct Work {
    std::uint64_t read = 0;     // keys
    std::uint64_t deleted = 0;  // keys
    std::uint64_t bytes = 0;
    std::uint64_t values = 0;  // that may have to be read from the engine
  };

  void AddBranch(const std::vector<Op>& branch) {
    for (const Op& op : branch) {
      if (TooMany()) return;
      std::visit([this](const auto& kind) { Add(kind); }, op);
    }
  }
  // Those that are not in memory are read from the engine, one by one.
  void AddValues(std::uint64_t keys, std::uint64_t bytes) {
    if (!options_.all_values) work_.values += std::min(keys, bytes / ValueBudget().value_min);
  }
  std::uint64_t KeysOfRange(const KeyRange& range) const {
    if (range.Empty() || range.SingleKey()) return 1;
    return kSeekKeys + static_cast<std::uint64_t>(Extent(root_, range).live);
  }
  std::uint64_t KeysRead(const RangeOp& op) const {
    const bool old = op.revision > 0;
    if (op.range.SingleKey()) return old ? kOldRowKeys : 1;
    if (old) {  // deleted keys may have existed then
      return (kSeekKeys + KeysWithin(root_, op.range, UINT64_MAX)) *
             (op.count_only ? 1 : kOldRowKeys);
    }
    if (op.count_only) return kSeekKeys;
    std::int64_t keys = Extent(root_, op.range).live;
    if (AsksForOldest(op)) {
      keys = std::min(keys, kOldestSteps);
    } else if (op.limit > 0 && op.limit < keys && ReadsOnlyLimit(op)) {
      keys = op.limit + 1;
    }
    return kSeekKeys + static_cast<std::uint64_t>(keys);
  }

  const Inner& root_;
  const Options options_;
  Work work_;
  std::uint64_t estimated_ = 0;  // keys of the ranges in all branches
};

}  // namespace

std::uint64_t KeysWithin(const Inner& root, const KeyRange& range, std::uint64_t max) {
  if (range.Empty()) return 0;
  const std::string_view begin = range.begin;
  const std::string_view end = range.end;
  return KeysBetween(root, &begin, range.unbounded ? nullptr : &end, max);
}

std::uint64_t BytesReturned(const Inner& root, const RangeOp& op) {
  if (op.count_only) return 0;
  if (op.revision > 0) {
    std::uint64_t keys = KeysWithin(root, op.range, UINT64_MAX);
    if (op.limit > 0) keys = std::min(keys, static_cast<std::uint64_t>(op.limit));
    return keys * kOldRowBytes;
  }
  if (AsksForOldest(op)) {
    const Record* const oldest = OldestOf(root, op.range);
    if (oldest == nullptr) return 0;
    return op.keys_only ? FramedSize(oldest->encoded_without_value().size()) : FramedSize(*oldest);
  }
  const Rank extent = Extent(root, op.range);
  if (InKeyOrder(op)) return BytesOf(root, op, extent);
  if (op.limit <= 0 || op.limit >= extent.live) return extent.bytes;
  return std::min(extent.bytes, static_cast<std::uint64_t>(op.limit) * LargestOf(root, op.range));
}

CommandCost CostOf(const Inner& root, const Command& command, bool all_values) {
  const auto* put = std::get_if<PutOp>(&command);
  if (put != nullptr && !put->prev_kv && !put->ignore_value) return {.keys = 1};
  Counter counter(root,
                  {.all_values = all_values, .one_pass_free = true, .keys_max = kCommandKeysMax});
  std::visit([&counter](const auto& op) { counter.Add(op); }, command);
  return {counter.keys() + counter.values() * kOldRowKeys, counter.bytes(), counter.TooMany()};
}

std::uint64_t KeysOf(const Inner& root, const Command& command, bool wanted, std::uint64_t max) {
  const auto* txn = std::get_if<TxnOp>(&command);
  const auto* erase = std::get_if<DeleteOp>(&command);
  if (txn == nullptr && (erase == nullptr || erase->range.SingleKey())) return 0;
  const auto count = [&](bool bytes) {
    Counter counter(root, {.results = wanted, .bytes = bytes, .keys_max = max});
    txn != nullptr ? counter.Add(*txn) : counter.Add(*erase);
    return counter.keys() + counter.bytes() / kReturnedBytesPerKey;
  };
  const std::uint64_t keys = count(/*bytes=*/false);
  return wanted && keys > kUnmeasuredKeys && keys <= max ? count(/*bytes=*/true) : keys;
}

}  // namespace coppice::mvcc
