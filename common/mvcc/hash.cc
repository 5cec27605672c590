#include "common/mvcc/hash.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/crc32c.h"
#include "common/mvcc/etcd_row.h"

namespace coppice::mvcc {
namespace {

using Family = KvEngine::Family;

constexpr std::int64_t kRowSteps = 20;  // of an Effort: to read a row and hash it
// Bounds of the rows whose keys are looked up together.
constexpr std::size_t kHashGroupRows = 32;
constexpr std::size_t kHashGroupBytes = 64U << 10;

std::uint32_t HashRow(std::uint32_t hash, std::string_view key, std::string_view value) {
  return Crc32c(Crc32c(hash, key), value);
}

// Looks at the first few live keys only, so false means "not known".
bool SomeKeyExistsAt(const Inner& root, Revision revision) {
  constexpr int kKeysMax = 256;
  Iterator it = Iterator::Live(root, revision);
  it.Seek("");
  for (int keys = 0; it.valid() && keys < kKeysMax; ++keys, it.Next()) {
    if (VersionAt(it.slot(), revision).exists) return true;
  }
  return false;
}

// Hashing hashes the history of all keys once, as etcd does (etcd server/storage/mvcc/hash.go).
// Of the rows through the compact revision each replica may have erased some, or none yet. So only
// those count that are still shown by a Range at the hash's revision. If no key is there at that
// revision, etcd hashes all rows that the compaction left: this is the second hash.
//
// Rows come from a snapshot of the engine, and what is shown from the newest index, so that nothing
// keeps what is replaced meanwhile. A later compaction may make the index forget it: then the hash
// is lost, and made again with a view that is held.
class Hashing {
 public:
  Hashing(const StoreState& store, const HashOp& op, bool hold) : store_(store) {
    const ViewTable::Guest guest = store.Visit();
    const PublishedView& view = guest.view();
    generation_ = view.generation;
    out_.newest = view.revision;
    out_.revision = op.revision == 0 ? view.revision : op.revision;
    out_.compact_revision = std::max(view.compact_revision, op.compacted);
    if (op.revision > view.revision) error_ = Error::kFutureRevision;
    if (op.revision >= 0 && out_.revision < out_.compact_revision) error_ = Error::kCompacted;
    if (error_ != Error::kNone) return;
    // While this view is visited, nothing is erased that it shows.
    rows_ = generation_->engine->TakeSnapshot();
    if (hold) held_ = StoreState::Keep(view);
    any_shown_ = SomeKeyExistsAt(view.tree(), out_.revision);
  }

  // The hash as of just before a compaction. Valid only if it is still pending afterwards: until
  // then garbage collection leaves its rows, and their versions in the index.
  Hashing(const StoreState& store, const HashMemory::Compaction& compaction)
      : store_(store),
        generation_(store.Newest()),
        rows_(generation_->engine->TakeSnapshot()),
        uncollected_(true) {
    out_.revision = compaction.revision;
    out_.compact_revision = compaction.previous;
    any_shown_ = SomeKeyExistsAt(store.Visit().view().tree(), out_.revision);
  }

  Error Run(Effort* effort) {
    if (error_ != Error::kNone) return error_;
    const std::string end = RowKey({std::max<Revision>(out_.revision, 0) + 1, 0});
    const Status status = rows_->Scan(
        Family::kRev, "", end, [&](auto key, auto value) { return Add(key, value, effort); });
    if (!status.ok()) return ReadErrorOf(status);
    AddGroup();
    if (!any_shown_ && !left_) lost_ = true;
    out_.hash = any_shown_ ? shown_ : left_.value_or(0);
    return error_;
  }
  bool lost() const { return lost_; }
  const HistoryHash& result() const { return out_; }
  // While it compacts, etcd counts a deletion at that revision as a key, so some key always exists.
  std::uint32_t etcds_at_compaction() const { return shown_; }

 private:
  bool Add(std::string_view key, std::string_view value, Effort* effort) {
    RowId id;
    RecordView record;
    if (!ParseRowKey(key, id) || !ViewRow(id, value, record)) {
      error_ = Error::kDamaged;
      return false;
    }
    const bool looks_up = !any_shown_ || id.main <= out_.compact_revision;
    const bool groups = looks_up && value.size() <= kHashGroupBytes;
    if (!groups || group_.size() == kHashGroupRows ||
        group_bytes_.size() + value.size() > kHashGroupBytes) {
      AddGroup();
    }
    if (groups) {
      group_bytes_.reserve(kHashGroupBytes);  // once, so that the views stay valid
      const std::size_t offset = group_bytes_.size();
      ViewRow(id, std::string_view(group_bytes_.append(value)).substr(offset),
              group_.emplace_back());
      lookups_.push_back(group_.back().fields.key);
    } else if (!lost_) {
      Add(record);
    }
    const auto steps = kRowSteps + static_cast<std::int64_t>(value.size() / 1024);
    return !lost_ && (effort == nullptr || effort->Spend(steps));
  }

  // Rows are in revision order, so each lookup misses the CPU cache. A group's misses overlap.
  void AddGroup() {
    if (group_.empty()) return;
    {
      const ViewTable::Guest guest = store_.Visit();
      const ReadView& view = held_ != nullptr ? *held_ : guest.view();
      // Like a put, a lookup needs the key's older versions and not its value.
      WarmForPut(*static_cast<const Inner*>(view.root), lookups_);
    }
    for (const RecordView& record : group_) {
      if (!lost_) Add(record);
    }
    lookups_.clear();
    group_.clear();
    group_bytes_.clear();
  }

  void Add(const RecordView& record) {
    const bool compacted = record.fields.id.main <= out_.compact_revision;
    bool counts = !compacted;
    if (compacted || !any_shown_) {
      const std::optional<bool> shown = IsShown(record, out_.revision);
      lost_ = !shown;
      any_shown_ = any_shown_ || shown.value_or(false);
      counts = counts || shown.value_or(false);
    }
    if (any_shown_) left_.reset();
    bool is_left = left_.has_value();
    if (is_left && compacted) {
      const std::optional<bool> left = IsShown(record, out_.compact_revision);
      if (!left) left_.reset();
      is_left = left.value_or(false);
    }
    if (!counts && !is_left) return;
    key_ = EtcdKey(record.fields.id, record.tombstone, std::move(key_));
    const std::string_view value = EtcdValue(record, value_);
    if (counts) shown_ = HashRow(shown_, key_, value);
    if (is_left) left_ = HashRow(*left_, key_, value);
  }

  // Whether it is what a Range at that revision returns for its key; nothing if that is forgotten.
  std::optional<bool> IsShown(const RecordView& record, Revision at) const {
    const ViewTable::Guest guest = store_.Visit();
    const ReadView& view = held_ != nullptr ? *held_ : guest.view();
    if (view.compact_revision > at && !uncollected_) return std::nullopt;
    const Slot* const slot = Find(*static_cast<const Inner*>(view.root), record.fields.key);
    if (slot == nullptr) return false;
    const Version version = VersionAt(*slot, at);
    return version.exists && version.id == record.fields.id;
  }

  const StoreState& store_;
  std::shared_ptr<GenerationImpl> generation_;  // whose engine the rows are of
  std::unique_ptr<KvSnapshot> rows_;
  bool uncollected_ = false;  // the index still has what the compaction released
  ViewPtr held_;              // null: the newest view is asked
  HistoryHash out_;
  std::vector<RecordView> group_;          // read, but not hashed yet
  std::vector<std::string_view> lookups_;  // keys in group_
  std::string group_bytes_;                // that group_ points to
  std::string key_;                        // buffers for the row that is hashed
  std::string value_;
  std::uint32_t shown_ = Crc32c(0, "key");
  std::optional<std::uint32_t> left_ = shown_;  // nothing once it is not needed, or forgotten
  bool any_shown_ = false;  // until it is, every row costs a lookup in the index
  bool lost_ = false;
  Error error_ = Error::kNone;
};

}  // namespace

void Hasher::NoteCompactions(std::span<const Revision> revisions, Revision previous) {
  for (const Revision revision : revisions) {
    // To HashKv revision 0 means the newest.
    if (revision > 0) hashes_.Add({revision, std::max<Revision>(previous, 0)});
    previous = revision;
  }
}

Error Hasher::HashCompaction(const HashMemory::Compaction& compaction, Effort* effort) const {
  Hashing hashing(store_, compaction);
  const Error error = hashing.Run(effort);
  if (error == Error::kNone && (effort == nullptr || !effort->over())) {
    hashes_.Complete(compaction.revision, hashing.result().hash, hashing.etcds_at_compaction());
  }
  return error;
}

void Hasher::HashCompactions(Effort* effort) {
  while (const auto compaction = hashes_.OldestPending()) {
    // A row that cannot be read must not stop garbage collection.
    if (HashCompaction(*compaction, effort) != Error::kNone) return hashes_.DropPending();
    if (effort != nullptr && effort->over()) return;
  }
}

Error Hasher::HashKv(const HashOp& op, Effort* effort, HistoryHash& out) const {
  auto compaction = op.remembered ? hashes_.Find(op.revision) : std::nullopt;
  if (compaction && !compaction->hash) {
    if (const Error error = HashCompaction(*compaction, effort); error != Error::kNone)
      return error;
    compaction = hashes_.Find(op.revision);
  }
  if (compaction && compaction->hash) {
    const std::uint32_t hash = op.as_etcd ? compaction->etcd_hash : *compaction->hash;
    out = {hash, compaction->revision, compaction->previous, store_.Visit().view().revision};
    return Error::kNone;
  }
  Error error = Error::kNone;
  for (const bool hold : {false, true}) {
    Hashing hashing(store_, op, hold);
    error = hashing.Run(effort);
    out = hashing.result();
    if (!hashing.lost()) break;
  }
  return error;
}

}  // namespace coppice::mvcc
