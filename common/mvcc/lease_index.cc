#include "common/mvcc/lease_index.h"

#include <iterator>
#include <vector>

#include "common/base/coding.h"
#include "common/mvcc/leases.h"

namespace coppice::mvcc {
namespace {

constexpr char kLeaseTag = 'L';
constexpr char kKeyTag = 'K';
constexpr std::size_t kPrefix = 1 + sizeof(std::int64_t);

std::string TreeKey(char tag, std::int64_t id, std::string_view key = {}) {
  std::string out;
  out.reserve(kPrefix + key.size());
  out.push_back(tag);
  PutBe64(out, static_cast<std::uint64_t>(id));
  out.append(key);
  return out;
}

RecordPtr MakeRecord(std::string_view key, std::string_view value, std::uint32_t sub = 0) {
  return Record::Make({.key = key, .value = value, .create = 1, .id = {1, sub}, .version = 1});
}

bool Parse(const Record& record, Lease& lease) {
  lease.id = static_cast<std::int64_t>(GetBe64(record.key().data() + 1));
  return DecodeLease(record.value(), lease);
}

template <typename T>
void MoveTo(std::vector<T>& from, std::vector<T>& to) {
  to.insert(to.end(), from.begin(), from.end());
}

const Inner& RootOf(const ReadView& view) {
  return *static_cast<const Inner*>(view.leases);
}

}  // namespace

std::string EncodeLease(const Lease& lease) {
  std::string out;
  PutVarint(out, static_cast<std::uint64_t>(lease.ttl));
  PutVarint(out, static_cast<std::uint64_t>(lease.remaining));
  PutVarint(out, lease.granted.value());
  return out;
}

bool DecodeLease(std::string_view bytes, Lease& lease) {
  WireReader in(bytes);
  std::uint64_t ttl = 0;
  std::uint64_t remaining = 0;
  std::uint64_t granted = 0;
  if (!in.Varint(ttl) || !in.Varint(remaining) || !in.Varint(granted) || !in.done()) return false;
  lease.ttl = static_cast<std::int64_t>(ttl);
  lease.remaining = static_cast<std::int64_t>(remaining);
  lease.granted = Index(granted);
  return true;
}

// Removed first, or the tree would keep what it was as history.
void LeaseIndex::Put(const Lease& lease) {
  const std::string key = TreeKey(kLeaseTag, lease.id);
  if (Find(*tree_.root(), key) != nullptr) tree_.Remove(key);
  tree_.Put(MakeRecord(key, EncodeLease(lease)));
}

void LeaseIndex::Erase(std::int64_t id) {
  tree_.Remove(TreeKey(kLeaseTag, id));
}

// The sub-revision, which takes no space, tells BuildTree in which order the keys were created.
RecordPtr LeaseIndex::KeyRecord(const Record& leased) {
  return MakeRecord(TreeKey(kKeyTag, leased.lease(), leased.key()), {},
                    static_cast<std::uint32_t>(leased.create_revision()));
}

std::uint64_t LeaseIndex::KeyRecordBytes(const Record& leased) {
  static const std::size_t kWithoutKey = MakeRecord({}, {})->footprint();
  return AllocatedSize(kWithoutKey + FramedSize(kPrefix + leased.key().size()));
}

void LeaseIndex::KeyChanged(const Record* before, const Record& now) {
  const std::int64_t was = before == nullptr ? 0 : before->lease();
  if (was == now.lease()) return;
  if (was != 0) tree_.Remove(TreeKey(kKeyTag, was, now.key()));
  if (now.lease() != 0) tree_.Put(KeyRecord(now));
}

void LeaseIndex::Commit(Garbage& garbage) {
  Garbage own;
  tree_.Commit(own);
  MoveTo(own.nodes, garbage.nodes);
  MoveTo(own.separators, garbage.separators);
  MoveTo(own.records, garbage.records);
  MoveTo(own.olders, garbage.olders);
}

// --- Readers.

bool FindLease(const Inner& root, std::int64_t id, Lease& lease) {
  const Slot* const slot = Find(root, TreeKey(kLeaseTag, id));
  return slot != nullptr && Parse(*slot->record, lease);
}

Iterator SeekLeaseKeys(const Inner& root, std::int64_t id) {
  Iterator at(root);
  at.Seek(TreeKey(kKeyTag, id));
  return at;
}

bool KeyOfLease(const Iterator& at, std::int64_t id, std::string_view& key) {
  if (!at.valid() || !at.key().starts_with(TreeKey(kKeyTag, id))) return false;
  key = at.key().substr(kPrefix);
  return true;
}

auth::LeaseKeys LeaseKeysOf(const Inner& root) {
  return [&root](std::int64_t id, std::string_view from, std::string_view& key) {
    Iterator at(root);
    at.Seek(TreeKey(kKeyTag, id, from));
    return KeyOfLease(at, id, key);
  };
}

auth::LeaseKeys LeaseKeysOf(const ReadView& view) {
  return LeaseKeysOf(RootOf(view));
}

std::uint64_t KeysOfLease(const Inner& root, std::int64_t id) {
  const std::uint64_t next = static_cast<std::uint64_t>(id) + 1;
  const std::string end =
      next == 0 ? std::string(1, kKeyTag + 1) : TreeKey(kKeyTag, static_cast<std::int64_t>(next));
  return static_cast<std::uint64_t>(CountBefore(root, end) -
                                    CountBefore(root, TreeKey(kKeyTag, id)));
}

bool FindLease(const ReadView& view, std::int64_t id, Lease& lease) {
  return FindLease(RootOf(view), id, lease);
}

std::int64_t ListLeases(const ReadView& view, std::int64_t first, std::size_t max,
                        std::vector<Lease>& out) {
  Iterator at(RootOf(view));
  at.Seek(TreeKey(kLeaseTag, first));
  for (; at.valid() && at.key().front() == kLeaseTag; at.Next()) {
    Lease lease;
    Parse(*at.slot().record, lease);
    if (max-- == 0) return lease.id;
    out.push_back(lease);
  }
  return 0;
}

void VisitLeaseKeys(const ReadView& view, std::int64_t id,
                    const std::function<bool(std::string_view)>& visit) {
  std::string_view key;
  for (Iterator at = SeekLeaseKeys(RootOf(view), id); KeyOfLease(at, id, key); at.Next()) {
    if (!visit(key)) return;
  }
}

void VisitLeasesWithKeys(
    const ReadView& view,
    const std::function<bool(std::int64_t id, std::string_view first)>& visit) {
  std::uint64_t id = 0;
  do {
    const Iterator at = SeekLeaseKeys(RootOf(view), static_cast<std::int64_t>(id));
    if (!at.valid() || at.key().front() != kKeyTag) return;
    id = GetBe64(at.key().data() + 1);
    if (!visit(static_cast<std::int64_t>(id), at.key().substr(kPrefix))) return;
  } while (++id != 0);
}

std::int64_t LeaseCount(const ReadView& view) {
  return CountBefore(RootOf(view), std::string(1, kLeaseTag + 1)) -
         CountBefore(RootOf(view), std::string(1, kLeaseTag));
}

}  // namespace coppice::mvcc
