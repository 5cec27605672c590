#pragma once

#include <string>
#include <string_view>

#include "common/mvcc/effort.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/rows.h"
#include "common/mvcc_types/ops.h"

namespace coppice::mvcc {

class Recalls;

// One state to read from: a published view's, or a running transaction's.
struct ReadState {
  const Inner* root;
  Revision revision;
  Revision compact_revision;  // below it is compacted
  RowSource rows;
  Effort* effort = nullptr;       // what the read may cost; null: what it takes
  const Inner* leases = nullptr;  // for puts (lease_index.h)
  Recalls* recalls = nullptr;     // told of values that are not in memory; null: nobody

  // Whether the read may go on.
  bool Spend(std::int64_t steps) const { return effort == nullptr || effort->Spend(steps); }
};

// A key's version at some revision.
struct Version {
  const Record* record = nullptr;  // the newest, maybe a head; null: superseded, read it by `id`
  RowId id;
  bool exists = false;                // false: never written until then, or deleted
  std::uint32_t superseded_size = 0;  // encoded, if there is no `record`
};
Version VersionAt(const Slot& slot, Revision revision);
// The version just before `id`.
Version VersionBefore(const Slot& slot, RowId id);
// The record with its value: itself, or what the engine has, which `loaded` keeps. Null if the
// state's effort is over.
const Record* WithValue(const ReadState& state, const Record& record, RecordPtr& loaded);
// The same of a version that exists.
const Record* Fetch(const ReadState& state, const Version& version, RecordPtr& loaded);
// Likewise where the value is not needed: a head will do.
const Record* FetchHead(const ReadState& state, const Version& version, RecordPtr& loaded);

// What finding a key costs, in steps of an Effort.
constexpr std::int64_t kSeekSteps = 10;
// What OldestOf costs: the records of a few leaves.
constexpr std::int64_t kOldestSteps = std::int64_t{2} * kFanout;

// Resolves a request's revision (0 or below: the newest) against the state.
Error AdmitRevision(const ReadState& state, Revision asked, Revision& revision);

// Whether no key of the range was put or deleted after `revision`, so that a read at that revision
// sees the newest state. O(log n).
bool UnchangedSince(const Inner& root, const KeyRange& range, Revision revision);

// etcd's Range. Appends to out.kvs. Of no use if the state's effort is over afterwards.
Error ReadRange(const ReadState& state, const RangeOp& op, RangeResult& out);
// Keys of the range that exist at `revision`. Visits only the leaves that have changed since.
std::int64_t CountRange(const ReadState& state, const KeyRange& range, Revision revision);
// Answered in key order without looking at more than what is returned.
bool InKeyOrder(const RangeOp& op);
// Looks at no more than limit + 1 keys, if it has a limit. With a sort target but no order, etcd
// fetches only so many and sorts those (rangeLimit in its server/etcdserver/txn).
bool ReadsOnlyLimit(const RangeOp& op);
// Asks only for the key that was created first, as a lock does for its owner. For the newest
// state, OldestOf finds it without a scan.
bool AsksForOldest(const RangeOp& op);
// Whether the op's filters let the record through.
bool Passes(const RangeOp& op, const Record& record);

// The live keys of the range: their number and framed bytes.
Rank Extent(const Inner& root, const KeyRange& range);
// Framed bytes of what a plain `op` on the newest state returns; `extent`: of its range.
std::uint64_t BytesOf(const Inner& root, const RangeOp& op, const Rank& extent);
inline bool Beyond(const KeyRange& range, std::string_view key) {
  return !range.unbounded && key >= range.end;
}

constexpr char kKvsTag = 0x12;      // RangeResponse.kvs
constexpr char kPrevKvsTag = 0x1a;  // DeleteRangeResponse.prev_kvs
void AppendFramed(std::string& out, char tag, std::string_view message);

}  // namespace coppice::mvcc
