#include "common/mvcc/sweep.h"

#include <algorithm>
#include <span>
#include <utility>

#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/mvcc/quota.h"

namespace coppice::mvcc {
namespace {

// Bounds of one slice.
constexpr int kSlotsMax = 1024;
constexpr std::size_t kTrimsMax = 128;
constexpr std::size_t kCollectedMax = 4096;
constexpr std::size_t kErasedMax = 512;

// The versions of a key, oldest first: those that were superseded, then the newest.
class Versions {
 public:
  explicit Versions(const Slot& slot) : newest_(*slot.record) {
    if (slot.older == nullptr) return;
    // A batch that the engine refused may have left its own behind; they are not older.
    older_ = slot.older.items(scratch_);
    older_ = older_.first(CountBelow(newest_.id()));
  }
  std::size_t size() const { return older_.size() + 1; }
  const Superseded& operator[](std::size_t i) const {
    return i < older_.size() ? older_[i] : newest_;
  }
  std::span<const Superseded> older() const { return older_; }
  // Those with a revision below `revision`.
  std::size_t CountBefore(Revision revision) const {
    const std::size_t count = CountBelow({revision, 0});
    return count == older_.size() && newest_.id().main < revision ? count + 1 : count;
  }

 private:
  std::size_t CountBelow(RowId id) const {
    const auto end = std::lower_bound(
        older_.begin(), older_.end(), id,
        [](const Superseded& version, RowId limit) { return version.id() < limit; });
    return static_cast<std::size_t>(end - older_.begin());
  }

  const Superseded newest_;
  Superseded scratch_{};  // older_ may point to it
  std::span<const Superseded> older_;
};

// How many of them, the oldest, a compaction releases. Reads at its revision need the newest
// version of then, unless that is a tombstone; a watch that starts at it needs the rows of that
// revision, tombstones included (etcd 18089, 19179).
std::size_t Released(const Versions& versions, Revision compact) {
  const Revision boundary = compact + (COPPICE_MUTANT(kCompactWrongBoundary) ? 1 : 0);
  const std::size_t until = versions.CountBefore(boundary + 1);
  if (until == 0) return 0;
  const std::size_t needed = until - 1;  // the newest at the compact revision
  const std::size_t before = versions.CountBefore(compact);
  return before > needed && versions[needed].tombstone() ? needed + 1 : std::min(before, needed);
}

// What the index keeps of a key whose released rows are erased.
struct Trim {
  std::string key;
  bool remove = false;           // nothing
  std::vector<Superseded> keep;  // else: of the superseded versions
};

Trim TrimOf(std::string_view key, const Versions& versions, std::size_t released) {
  Trim trim{std::string(key), released == versions.size(), {}};
  if (trim.remove) return trim;
  const auto keep = versions.older().subspan(released);
  trim.keep.assign(keep.begin(), keep.end());
  return trim;
}

Older* Rebuilt(const std::vector<Superseded>& versions) {
  if (versions.empty()) return nullptr;
  Older* older = Older::New(static_cast<std::uint32_t>(versions.size()) + 1);
  for (const Superseded& version : versions) older->Append(version);
  return older;
}

std::vector<KvEngine::Write> Erasures(const std::vector<RowId>& rows) {
  std::vector<KvEngine::Write> writes;
  writes.reserve(rows.size());
  for (const RowId id : rows) {
    writes.push_back({KvEngine::Family::kRev, RowKey(id), "", true});
  }
  return writes;
}

}  // namespace

bool SweepIndex(GenerationImpl& generation) {
  Tree& tree = generation.tree;
  Sweep& sweep = generation.sweep;
  std::uint64_t bytes = 0;
  std::vector<RowId> rows;
  std::vector<Trim> trims;
  // The last compaction left nothing to release in keys that have not changed from its revision on.
  Iterator it = Iterator::ChangedAfter(*tree.root(), std::max<Revision>(sweep.done - 1, -1));
  it.Seek(sweep.key);
  for (int slots = 0; it.valid() && slots < kSlotsMax && trims.size() < kTrimsMax; ++slots) {
    if (!it.live() || it.slot().older != nullptr) {
      const Versions versions(it.slot());
      const std::size_t released = Released(versions, sweep.revision);
      while (sweep.collected < released && rows.size() < kCollectedMax) {
        const Superseded& version = versions[sweep.collected++];
        bytes += version.encoded_size() + kQuotaRowBytes;
        rows.push_back(version.id());
        if (version.tombstone()) generation.deletes.CountReleased(version.id().main);
      }
      // A key may have any number of versions. The next slice goes on with it, and the index
      // forgets them together.
      if (sweep.collected < released) break;
      if (released > 0) trims.push_back(TrimOf(it.key(), versions, released));
      if (released > 0 && versions[released - 1].tombstone() && !COPPICE_MUTANT(kForgetDelete)) {
        generation.deletes.Add(it.key(), versions[released - 1].id().main);
      }
    }
    sweep.collected = 0;
    it.Next();
  }
  sweep.in_index = it.valid();
  sweep.key = it.valid() ? std::string(it.key()) : std::string();
  generation.history_bytes -= bytes;
  sweep.released.Add(std::move(rows));
  for (const Trim& trim : trims) {
    if (trim.remove) {
      tree.Remove(trim.key);
    } else {
      tree.SetOlder(trim.key, Rebuilt(trim.keep));
    }
  }
  generation.deletes.Trim(*tree.root());
  if (!sweep.in_index) generation.deletes.EndSweep(sweep.revision);
  return !trims.empty();
}

Status StoreDeleteTable(GenerationImpl& generation) {
  if (!generation.deletes.has_unstored()) return OkStatus();
  const AppliedState& state = generation.state;
  std::vector<KvEngine::Write> rows = generation.deletes.UnstoredRows();
  rows.push_back(state.deletes.Row(state.compact_revision, state.revision));
  COPPICE_RETURN_IF_ERROR(generation.Write(rows));
  generation.deletes.Stored();
  return OkStatus();
}

Status EraseReleased(GenerationImpl& generation) {
  Sweep& sweep = generation.sweep;
  if (sweep.erasing.empty()) sweep.erasing = sweep.released.Take(kErasedMax);
  if (sweep.erasing.empty()) return OkStatus();
  std::vector<KvEngine::Write> erasures = Erasures(sweep.erasing);
  COPPICE_RETURN_IF_ERROR(generation.Write(erasures));
  sweep.erasing.clear();
  return OkStatus();
}

StatusOr<bool> EraseReleasedStamps(GenerationImpl& generation) {
  StampWriter& stamps = generation.state.stamps;
  std::vector<KvEngine::Write> erasures = stamps.Released(generation.sweep.revision);
  if (erasures.empty()) return false;
  COPPICE_RETURN_IF_ERROR(generation.Write(erasures));
  stamps.Erased(erasures.size());
  return true;
}

}  // namespace coppice::mvcc
