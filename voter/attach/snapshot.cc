#include "voter/attach/snapshot.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "common/auth/rows.h"
#include "common/backup/etcd_auth.h"
#include "common/backup/etcd_rows.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "common/mvcc/etcd_row.h"

namespace coppice::attach {
namespace {

constexpr Micros kDownloadSilenceMax = 30 * kSecond;
constexpr std::int64_t kPageKeys = 256;
constexpr std::size_t kPageRows = 4096;
constexpr std::uint32_t kKvsField = 2;          // of RangeResponse
constexpr std::uint32_t kModRevisionField = 3;  // of mvccpb.KeyValue

Status BadSnapshotRow() {
  return MakeStatus(StatusCode::kDataLoss, "a row of etcd's snapshot is malformed");
}

// Ends a scan early.
Status EnoughRows() {
  return MakeStatus(StatusCode::kOutOfRange, "enough");
}

// The encoded KeyValue of each key as of `revision`. It is empty for a deleted key.
using KeyValues = absl::flat_hash_map<std::string_view, std::string_view>;

StatusOr<KeyValues> KeyValuesAt(const backup::BoltReader& bolt, Revision revision) {
  KeyValues found;
  COPPICE_RETURN_IF_ERROR(
      bolt.Scan(backup::kKeyBucket, [&](std::string_view key, std::string_view value) {
        mvcc::RowId id;
        bool tombstone = false;
        if (!backup::ParseEtcdKey(key, id, tombstone)) return BadSnapshotRow();
        if (id.main > revision || value.empty()) return OkStatus();
        found[BytesFieldOf(value, 1)] = tombstone ? std::string_view() : value;
        return OkStatus();
      }));
  return found;
}

mvcc::KeyRange AllKeysRange() {
  return {.begin = std::string(1, '\0'), .end = {}, .unbounded = true};
}

// The two sides order the fields differently.
bool SameKeyValue(std::string_view ours, std::string_view theirs) {
  for (const std::uint32_t field : {2, 3, 4, 6}) {
    if (VarintFieldOf(ours, field) != VarintFieldOf(theirs, field)) return false;
  }
  return BytesFieldOf(ours, 5) == BytesFieldOf(theirs, 5);
}

bool SameRow(const mvcc::Record& ours, const mvcc::Record& theirs) {
  return ours.id() == theirs.id() && ours.key() == theirs.key() && ours.value() == theirs.value() &&
         ours.create_revision() == theirs.create_revision() && ours.version() == theirs.version() &&
         ours.lease() == theirs.lease();
}

Status ReadStoreRange(const mvcc::Store& store, const mvcc::RangeOp& op, mvcc::RangeResult& out) {
  mvcc::Error error = mvcc::Error::kNone;
  out.kvs.clear();
  store.Visit([&](const mvcc::ReadView& view) { error = store.Range(view, op, out, nullptr); });
  return error == mvcc::Error::kNone ? OkStatus() : api::ToStatus(error);
}

mvcc::MirrorRow RowOf(const mvcc::Record& record) {
  return {std::string(record.key()),
          std::string(record.value()),
          record.create_revision(),
          record.mod_revision(),
          record.id().sub,
          record.version(),
          record.lease()};
}

}  // namespace

CallId Snapshot::Fetch(Calls& calls, std::string& activity,
                       std::function<void(StatusOr<Ptr>)> done) {
  activity = "downloading a snapshot of etcd";
  const auto take = [&calls, &activity, done = std::move(done)](Reply& reply) {
    if (!reply.last) {
      activity = fmt::format("downloading a snapshot of etcd: {} MiB", reply.downloaded >> 20);
      return;
    }
    if (!reply.status.ok()) return done(reply.status);
    const auto opened = std::make_shared<StatusOr<Ptr>>();
    calls.Run([opened, file = std::move(reply.file)] { *opened = Open(file); },
              [opened, done] { done(std::move(*opened)); });
  };
  return calls.Start({.kind = Call::Kind::kDownload, .method = api::Method::kSnapshot},
                     kDownloadSilenceMax, take);
}

StatusOr<Snapshot::Ptr> Snapshot::Open(std::shared_ptr<const SnapshotFile> file) {
  COPPICE_ASSIGN_OR_RETURN(
      backup::EtcdReader reader,
      backup::EtcdReader::Open(file->bytes(), backup::EtcdReader::Hash::kNeeded));
  const std::shared_ptr<Snapshot> snapshot(new Snapshot(std::move(file), std::move(reader)));
  COPPICE_ASSIGN_OR_RETURN(snapshot->revisions_, snapshot->reader_.ReadRevisions());
  return Ptr(snapshot);
}

StatusOr<std::vector<mvcc::MirrorRow>> Snapshot::RowsAfter(mvcc::RowId after,
                                                           std::size_t bytes_max) const {
  std::vector<mvcc::MirrorRow> rows;
  std::size_t bytes = 0;
  const auto add = [&](std::string_view key, std::string_view value) {
    if (bytes >= bytes_max) return EnoughRows();
    mvcc::RowId id;
    bool tombstone = false;
    if (!backup::ParseEtcdKey(key, id, tombstone)) return BadSnapshotRow();
    if (id <= after || value.empty()) return OkStatus();  // an empty row only marks a revision
    const mvcc::RecordPtr record = backup::ParseEtcdValue(value, id, tombstone);
    if (record == nullptr) return BadSnapshotRow();
    bytes += rows.emplace_back(RowOf(*record)).bytes();
    return OkStatus();
  };
  const Status status = reader_.bolt().Scan(backup::kKeyBucket, add, mvcc::EtcdKey(after, false));
  if (!status.ok() && status.code() != StatusCode::kOutOfRange) return status;
  return rows;
}

StatusOr<std::vector<std::string>> Snapshot::DeletedKeys(const mvcc::Store& store) const {
  std::vector<std::string> deleted;
  if (store.KeyCount() == 0) return deleted;
  COPPICE_ASSIGN_OR_RETURN(const KeyValues theirs, KeyValuesAt(reader_.bolt(), compaction()));
  mvcc::RangeOp op{.range = AllKeysRange(), .limit = kPageKeys, .keys_only = true};
  mvcc::RangeResult page;
  do {
    COPPICE_RETURN_IF_ERROR(ReadStoreRange(store, op, page));
    std::string_view key;
    VisitFields(page.kvs, [&](std::uint32_t, std::uint64_t, std::string_view kv) {
      key = BytesFieldOf(kv, 1);
      const auto changed = static_cast<Revision>(VarintFieldOf(kv, kModRevisionField));
      if (changed <= compaction() && !theirs.contains(key)) deleted.emplace_back(key);
      return true;
    });
    op.range.begin = std::string(key) + '\0';
  } while (page.more);
  return deleted;
}

// A difference names no key, as it is shown in logs. The keys are read one by one, because each
// page of a past revision would count all keys that have changed since.
StatusOr<std::string> Snapshot::CompareKeys(const mvcc::Store& store, Revision at) const {
  COPPICE_ASSIGN_OR_RETURN(const KeyValues theirs,
                           KeyValuesAt(reader_.bolt(), std::max(at, compaction())));
  std::vector<std::pair<Revision, std::string_view>> live;
  for (const auto& [key, kv] : theirs) {
    const auto changed = static_cast<Revision>(VarintFieldOf(kv, kModRevisionField));
    if (!kv.empty() && changed <= at) live.emplace_back(changed, kv);
  }
  std::ranges::sort(live);  // into the order of the values on disk
  mvcc::RangeOp op{.revision = at};
  mvcc::RangeResult ours;
  for (const auto& [changed, kv] : live) {
    op.range = mvcc::KeyRange::FromWire(BytesFieldOf(kv, 1), {});
    COPPICE_RETURN_IF_ERROR(ReadStoreRange(store, op, ours));
    if (SameKeyValue(BytesFieldOf(ours.kvs, kKvsField), kv)) continue;
    return fmt::format("this cluster lacks a key as etcd wrote it at revision {}", changed);
  }
  if (at < compaction()) return std::string();
  COPPICE_RETURN_IF_ERROR(
      ReadStoreRange(store, {.range = AllKeysRange(), .revision = at, .count_only = true}, ours));
  if (ours.count == std::ssize(live)) return std::string();
  return fmt::format("etcd has {} keys at revision {}, and this cluster {}", live.size(), at,
                     ours.count);
}

// Compares the rows of the revisions in [from, end). Returns 0 if they are equal.
StatusOr<Revision> Snapshot::FirstChangeThatDiffers(const std::vector<mvcc::EventBatchPtr>& ours,
                                                    Revision from, Revision end) const {
  std::vector<const mvcc::Record*> left;
  for (const mvcc::EventBatchPtr& batch : ours) {
    for (const mvcc::Event& event : batch->events) left.push_back(event.record.get());
  }
  auto next = left.begin();
  Revision differs = 0;
  const auto compare = [&](std::string_view key, std::string_view value) {
    mvcc::RowId id;
    bool tombstone = false;
    if (!backup::ParseEtcdKey(key, id, tombstone)) return BadSnapshotRow();
    if (id.main >= end) return EnoughRows();
    if (value.empty()) return OkStatus();
    const mvcc::RecordPtr theirs = backup::ParseEtcdValue(value, id, tombstone);
    if (theirs == nullptr) return BadSnapshotRow();
    if (next != left.end() && SameRow(**next, *theirs)) {
      ++next;
      return OkStatus();
    }
    differs = id.main;
    return EnoughRows();
  };
  const Status status =
      reader_.bolt().Scan(backup::kKeyBucket, compare, mvcc::EtcdKey({from, 0}, false));
  if (!status.ok() && status != EnoughRows()) return status;
  if (next == left.end()) return differs;
  return std::min((*next)->mod_revision(), differs == 0 ? end : differs);
}

// Equal keys at one revision and equal changes after it make every later revision equal.
StatusOr<std::string> Snapshot::CompareHistory(const mvcc::Store& store, Revision compacted,
                                               Revision last) const {
  const Revision first = std::clamp<Revision>(std::max(compacted, compaction()), 1, last);
  if (first > 1) {
    COPPICE_ASSIGN_OR_RETURN(std::string difference, CompareKeys(store, first));
    if (!difference.empty()) return difference;
  }
  for (Revision from = first + 1, end = 0; from <= last; from = end) {
    std::vector<mvcc::EventBatchPtr> ours;
    const mvcc::Error error =
        store.ScanHistory(from, last, kPageRows, /*with_prev=*/false, ours, end);
    if (error != mvcc::Error::kNone) return api::ToStatus(error);
    COPPICE_ASSIGN_OR_RETURN(const Revision differs, FirstChangeThatDiffers(ours, from, end));
    if (differs != 0) return fmt::format("etcd's revision {} has changed", differs);
  }
  return std::string();
}

StatusOr<std::vector<mvcc::Lease>> Snapshot::Leases() const {
  std::vector<mvcc::Lease> leases;
  COPPICE_RETURN_IF_ERROR(
      reader_.bolt().Scan(backup::kLeaseBucket, [&](std::string_view, std::string_view value) {
        return backup::ParseEtcdLease(value, leases.emplace_back()) ? OkStatus() : BadSnapshotRow();
      }));
  return leases;
}

StatusOr<auth::RulesPtr> Snapshot::Rules() const {
  COPPICE_ASSIGN_OR_RETURN(const backup::RestoredAuth restored,
                           backup::ReadAuth(reader_.bolt(), /*without_auth=*/false));
  for (const std::string& warning : restored.warnings) {
    COPPICE_LOG(kWarn, "attach: after a cutover: {}", warning);
  }
  return auth::LoadRules([&](std::string_view prefix, const auth::RowVisitor& visit) {
    for (const mvcc::MetaWrite& row : restored.rows) {
      if (row.key.starts_with(prefix)) visit(row.key, row.value);
    }
    return OkStatus();
  });
}

Comparison::Comparison(Calls& calls, const mvcc::Store& store, Reader reader)
    : calls_(calls), store_(store), reader_(std::move(reader)) {
  download_ = Snapshot::Fetch(calls, progress_->activity, [progress = progress_](auto fetched) {
    if (fetched.ok()) {
      progress->snapshot = *std::move(fetched);
      progress->activity = "comparing all keys with etcd's";
    } else {
      progress->outcome = fmt::format("Snapshot failed: {}", MessageOf(fetched.status()));
    }
  });
}

std::optional<std::string> Comparison::Step(const Replica& replica) {
  if (progress_->snapshot == nullptr || replica.revision < progress_->snapshot->revision()) {
    return std::exchange(progress_->outcome, std::nullopt);
  }
  const auto found = std::make_shared<StatusOr<std::string>>();
  const auto compare = [found, snapshot = std::move(progress_->snapshot), reader = reader_,
                        &store = store_] {
    *found = snapshot->Compare(store);
    if (!reader || !found->ok() || !(*found)->empty()) return;
    if (const Status status = reader(*snapshot); !status.ok()) *found = status;
  };
  calls_.Run(compare, [found, progress = progress_, &calls = calls_] {
    if (found->ok() && !(*found)->empty()) return calls.Diverge(**found);
    progress->outcome =
        found->ok() ? ""
                    : fmt::format("the keys could not be compared: {}", MessageOf(found->status()));
  });
  return std::nullopt;
}

}  // namespace coppice::attach
