#include "common/backup/etcd_file.h"

#include <algorithm>
#include <utility>

#include "common/backup/etcd_rows.h"
#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/mvcc/etcd_row.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/rows.h"
#include "common/replica/lineage.h"
#include "common/replica/read_lease/prefixes.h"

namespace coppice::backup {
namespace {

using Family = mvcc::KvEngine::Family;

constexpr int kRowsPerLook = 10'000;

std::string Be64(std::uint64_t value) {
  std::string out;
  PutBe64(out, value);
  return out;
}

}  // namespace

// One way through all rows.
class EtcdFile::Pass {
 public:
  Pass(const mvcc::KvSnapshot& rows, std::string* out, const BoltWriter::Size& size)
      : rows_(rows), out_(out), bolt_(out, size) {}

  // What comes before the keys.
  Status Begin() {
    COPPICE_RETURN_IF_ERROR(ReadMarks());
    AddEmpty("alarm");
    for (const std::string_view name : kAuthBuckets) COPPICE_RETURN_IF_ERROR(AddKept(name));
    AddEmpty("cluster");
    COPPICE_RETURN_IF_ERROR(AddCoppiceBucket());
    bolt_.BeginBucket(kKeyBucket);
    return OkStatus();
  }

  // Goes on until there are `bytes` in the output, or over some thousand rows.
  Status Step(std::size_t bytes) {
    int left = kRowsPerLook;
    bool more = false;
    std::string key_buffer;
    std::string buffer;
    Status damage = OkStatus();
    const auto add = [&](std::string_view key, std::string_view value) {
      more = left-- == 0 || (out_ != nullptr && out_->size() >= bytes);
      if (more) {
        from_ = key;
        return false;
      }
      mvcc::RowId id;
      mvcc::RecordView record;
      if (!mvcc::ParseRowKey(key, id) || !mvcc::ViewRow(id, value, record)) {
        damage = MakeStatus(StatusCode::kDataLoss, "a row of the store is malformed");
        return false;
      }
      last_ = id.main;
      key_buffer = mvcc::EtcdKey(id, record.tombstone, std::move(key_buffer));
      bolt_.Put(key_buffer, mvcc::EtcdValue(record, buffer));
      return true;
    };
    COPPICE_RETURN_IF_ERROR(rows_.Scan(Family::kRev, from_, "", add));
    COPPICE_RETURN_IF_ERROR(damage);
    return more ? OkStatus() : End();
  }

  bool done() const { return done_; }
  const BoltWriter::Size& size() const { return size_; }

 private:
  Status ReadMarks() {
    return rows_.Scan(Family::kMeta, mvcc::kMetaPrefix, "", [&](auto key, auto value) {
      if (key == mvcc::kMetaApplied) mvcc::DecodeApplied(value, applied_);
      if (key == mvcc::kMetaCompact) mvcc::DecodeRevision(value, compacted_);
      return key.starts_with(mvcc::kMetaPrefix);
    });
  }

  void AddEmpty(std::string_view name) {
    bolt_.BeginBucket(name);
    bolt_.EndBucket();
  }

  // What a backup that the store was made from had there.
  Status AddKept(std::string_view name) {
    const std::string prefix = std::string(kKeptPrefix) + std::string(name) + "/";
    bolt_.BeginBucket(name);
    COPPICE_RETURN_IF_ERROR(rows_.Scan(Family::kMeta, prefix, "", [&](auto key, auto value) {
      if (!key.starts_with(prefix)) return false;
      bolt_.Put(key.substr(prefix.size()), value);
      return true;
    }));
    bolt_.EndBucket();
    return OkStatus();
  }

  Status ReadMetaRow(std::string_view name, std::string& out) const {
    return rows_.Scan(Family::kMeta, name, "", [&](auto key, auto value) {
      if (key == name) out = value;
      return false;
    });
  }

  Status AddCoppiceBucket() {
    std::string terms;
    std::string read_leases;
    COPPICE_RETURN_IF_ERROR(ReadMetaRow(replica::kTermStartsKey, terms));
    COPPICE_RETURN_IF_ERROR(ReadMetaRow(replica::kLeasedPrefixesKey, read_leases));
    if (terms.empty() && read_leases.empty()) return OkStatus();
    bolt_.BeginBucket(kCoppiceBucket);
    if (!terms.empty()) {
      bolt_.Put(kLineageRow, replica::EncodeLineage({.terms = replica::DecodeTermStarts(terms),
                                                     .last = {applied_.applied, applied_.term}}));
    }
    if (!read_leases.empty()) bolt_.Put(kReadLeasesRow, read_leases);
    bolt_.EndBucket();
    return OkStatus();
  }

  Status End() {
    // A store that was restored may be ahead of its last key. A row without a value says so.
    if (applied_.revision > std::max({last_, compacted_, Revision(1)})) {
      bolt_.Put(mvcc::EtcdKey({applied_.revision, 0}, false), "");
    }
    bolt_.EndBucket();
    COPPICE_RETURN_IF_ERROR(AddLeases());
    AddEmpty("members");
    AddEmpty("members_removed");
    AddMeta();
    size_ = bolt_.Finish();
    done_ = true;
    return OkStatus();
  }

  Status AddLeases() {
    bolt_.BeginBucket(kLeaseBucket);
    COPPICE_RETURN_IF_ERROR(
        rows_.Scan(Family::kMeta, mvcc::kMetaLeases, "", [this](auto key, auto bytes) {
          mvcc::Lease lease;
          const bool found = mvcc::ParseLeaseKey(key, lease.id) && mvcc::DecodeLease(bytes, lease);
          if (found) bolt_.Put(EtcdLeaseKey(lease.id), EtcdLease(lease));
          return found;
        }));
    bolt_.EndBucket();
    return OkStatus();
  }

  void AddMeta() {
    bolt_.BeginBucket(kMetaBucket);
    bolt_.Put("consistent_index", Be64(applied_.applied.value()));
    // Rows that it has made unreadable may still be there: etcd erases them when it starts.
    if (compacted_ > 0) bolt_.Put(kScheduledCompaction, mvcc::EtcdKey({compacted_, 0}, false));
    bolt_.Put(kStorageVersion, kWrittenVersion);
    bolt_.Put("term", Be64(applied_.term.value()));
    bolt_.EndBucket();
  }

  const mvcc::KvSnapshot& rows_;
  std::string* const out_;
  BoltWriter bolt_;
  mvcc::AppliedMark applied_;
  Revision compacted_ = 0;
  Revision last_ = 0;  // of the rows
  std::string from_;
  bool done_ = false;
  BoltWriter::Size size_;
};

EtcdFile::EtcdFile(const mvcc::KvSnapshot& rows) : rows_(rows) {}
EtcdFile::~EtcdFile() = default;

Status EtcdFile::Measure(const std::function<bool()>& go_on) {
  Pass count(rows_, nullptr, {});
  COPPICE_RETURN_IF_ERROR(count.Begin());
  while (!count.done()) {
    if (!go_on()) return MakeStatus(StatusCode::kCancelled, "nobody waits for the backup");
    COPPICE_RETURN_IF_ERROR(count.Step(0));
  }
  size_ = count.size();
  hash_ = std::make_unique<Sha256>();
  pass_ = std::make_unique<Pass>(rows_, &pages_, size_);
  return pass_->Begin();
}

std::uint64_t EtcdFile::bytes() const {
  return size_.pages * BoltWriter::kPageBytes + Sha256::kBytes;
}

StatusOr<bool> EtcdFile::Next(std::size_t bytes, std::string& out) {
  while (!pass_->done() && pages_.size() < bytes) COPPICE_RETURN_IF_ERROR(pass_->Step(bytes));
  hash_->Add(pages_);
  out += pages_;
  pages_.clear();
  if (!pass_->done()) return true;
  out += hash_->Finish();
  return false;
}

}  // namespace coppice::backup
