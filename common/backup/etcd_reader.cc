#include "common/backup/etcd_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <limits>
#include <unordered_set>
#include <utility>
#include <vector>

#include "common/backup/etcd_auth.h"
#include "common/backup/etcd_rows.h"
#include "common/backup/sha256.h"
#include "common/base/coding.h"
#include "common/base/crc32c.h"
#include "common/base/version.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/rows.h"
#include "common/replica/read_lease/prefixes.h"

namespace coppice::backup {
namespace {

using Family = mvcc::KvEngine::Family;
using Revisions = EtcdReader::Revisions;

// Backups are whole disk sectors, and the hash (etcdutl snapshot/v3_snapshot.go, hasChecksum).
constexpr std::size_t kSectorBytes = 512;
constexpr int kMinorKnown = 7;
constexpr int kAuthStoreFormat = kAuthVersion - 1;  // see mvcc::kFormatVersionMax
constexpr int kReadLeasesStoreFormat = kReadLeasesVersion - 1;
constexpr std::size_t kBatchBytes = 64U << 10;  // stays in the CPU's cache

Status BadRow(Revision revision) {
  return MakeStatus(StatusCode::kDataLoss,
                    fmt::format("the row at revision {} does not read as one", revision));
}

// "3.6.0": 6; nothing else is taken for a version 3.
int MinorOf(std::string_view version) {
  int minor = std::numeric_limits<int>::max();
  if (version.starts_with("3.")) {
    std::from_chars(version.data() + 2, version.data() + version.size(), minor);
  }
  return minor;
}

// Writes batches to an engine that has nothing else to do.
class Filler {
 public:
  explicit Filler(mvcc::KvEngine& engine) : engine_(engine) {}

  Status Add(mvcc::KvEngine::Write write) {
    bytes_ += write.key.size() + write.value.size();
    writes_.push_back(std::move(write));
    const bool full = bytes_ >= kBatchBytes || writes_.size() == mvcc::RowBuffers::kCountMax;
    return full ? Apply() : OkStatus();
  }
  Status AddRow(const mvcc::Record& record) { return Add(mvcc::RowWrite(record, buffers_.Take())); }
  Status AddMeta(std::string_view key, std::string value) {
    return Add({Family::kMeta, std::string(key), std::move(value)});
  }
  Status Finish() {
    COPPICE_RETURN_IF_ERROR(Apply());
    return engine_.Flush();
  }

 private:
  Status Apply() {
    Status status = engine_.Apply(writes_);
    if (status.code() == StatusCode::kUnavailable) {  // it takes more once it has flushed
      COPPICE_RETURN_IF_ERROR(engine_.Flush());
      status = engine_.Apply(writes_);
    }
    buffers_.Recycle(std::exchange(writes_, {}));
    writes_.reserve(mvcc::RowBuffers::kCountMax);
    bytes_ = 0;
    return status;
  }

  mvcc::KvEngine& engine_;
  std::vector<mvcc::KvEngine::Write> writes_;
  std::size_t bytes_ = 0;
  mvcc::RowBuffers buffers_;
};

Status FillKeys(const BoltReader& bolt, const EtcdReader::FillOptions& options, Filler& filler,
                Revisions& revisions) {
  std::uint64_t done = 0;
  std::uint64_t total = 0;
  if (options.progress) {
    COPPICE_RETURN_IF_ERROR(bolt.Scan(kKeyBucket, [&](std::string_view, std::string_view) {
      ++total;
      return OkStatus();
    }));
  }
  mvcc::RowId previous{-1, 0};
  return bolt.Scan(kKeyBucket, [&](std::string_view key, std::string_view value) {
    if (options.progress) options.progress(++done, total);
    mvcc::RowId id;
    bool tombstone = false;
    if (!ParseEtcdKey(key, id, tombstone)) return BadRow(id.main);
    revisions.last = std::max(revisions.last, id.main);
    if (value.empty()) return OkStatus();  // it only says that the revision was reached
    if (std::exchange(previous, id) == id) return BadRow(id.main);  // both a put and a tombstone
    const mvcc::RecordPtr record = ParseEtcdValue(value, id, tombstone);
    return record == nullptr ? BadRow(id.main) : filler.AddRow(*record);
  });
}

Status FillLeases(const BoltReader& bolt, Filler& filler) {
  return bolt.Scan(kLeaseBucket, [&](std::string_view, std::string_view value) {
    mvcc::Lease lease;
    if (!ParseEtcdLease(value, lease)) {
      return MakeStatus(StatusCode::kDataLoss, "a lease does not read as one");
    }
    lease.granted = Index(EtcdReader::kAppliedIndex);
    return filler.AddMeta(mvcc::LeaseKey(lease.id), mvcc::EncodeLease(lease));
  });
}

Status FillAuth(const RestoredAuth& restored, const EtcdReader::FillOptions& options,
                Filler& filler) {
  for (const std::string& warning : restored.warnings) {
    if (options.warn) options.warn(warning);
  }
  for (const mvcc::MetaWrite& row : restored.rows) {
    COPPICE_RETURN_IF_ERROR(filler.AddMeta(row.key, row.value));
  }
  return OkStatus();
}

// Returns the store's row for the read lease list. It is empty if the list is that of a new
// cluster.
StatusOr<std::string> ReadLeasedPrefixesRow(const BoltReader& bolt) {
  replica::LeasedPrefixes list;
  COPPICE_RETURN_IF_ERROR(
      bolt.Scan(kCoppiceBucket, [&](std::string_view key, std::string_view value) {
        // Nodes tell lists apart by their versions, and 0 stands for the list of a new cluster.
        if (key != kReadLeasesRow ||
            (replica::DecodeLeasedPrefixes(value, list) && list.version != 0)) {
          return OkStatus();
        }
        return MakeStatus(StatusCode::kDataLoss,
                          "its read lease list is malformed: use another backup");
      }));
  if (list == replica::LeasedPrefixes{.version = list.version}) return std::string();
  return replica::EncodeLeasedPrefixes(list);
}

// An older release would serve the data to everybody, or write without waiting for read leases, so
// it must refuse to open the store.
int RestoredFormat(bool auth_enabled, bool has_read_leases) {
  if (has_read_leases) return kReadLeasesStoreFormat;
  return auth_enabled ? kAuthStoreFormat : mvcc::kFormatVersion;
}

Status ReadCompaction(const BoltReader& bolt, Revisions& revisions) {
  return bolt.Scan(kMetaBucket, [&](std::string_view key, std::string_view value) {
    if (key != kScheduledCompaction && key != kFinishedCompaction) return OkStatus();
    mvcc::RowId id;
    bool tombstone = false;
    if (!ParseEtcdKey(value, id, tombstone)) return BadRow(id.main);
    revisions.compacted = std::max(revisions.compacted, id.main);
    return OkStatus();
  });
}

}  // namespace

StatusOr<EtcdReader> EtcdReader::Open(std::string_view file, Hash hash) {
  const bool has_hash = file.size() % kSectorBytes == Sha256::kBytes;
  if (!has_hash && hash == Hash::kNeeded) {
    return MakeStatus(StatusCode::kDataLoss,
                      "snapshot has no SHA-256 checksum: it is truncated, or was copied from a "
                      "data directory. For such a copy, use --skip-hash-check");
  }
  const std::string_view database = has_hash ? file.substr(0, file.size() - Sha256::kBytes) : file;
  Sha256 sum;
  sum.Add(database);
  const std::string found = sum.Finish();
  if (has_hash && hash != Hash::kIgnored && file.substr(database.size()) != found) {
    return MakeStatus(StatusCode::kDataLoss, "snapshot is corrupt: SHA-256 mismatch");
  }
  COPPICE_ASSIGN_OR_RETURN(const BoltReader bolt, BoltReader::Open(database));
  EtcdReader reader(bolt);
  reader.digest_ = GetLe<std::uint64_t>(found.data());
  COPPICE_RETURN_IF_ERROR(reader.CheckVersion());
  return reader;
}

Status EtcdReader::CheckVersion() {
  bool is_etcds = false;
  COPPICE_RETURN_IF_ERROR(bolt_.ScanBuckets([&](std::string_view name) {
    is_etcds = is_etcds || name == kKeyBucket;
    return OkStatus();
  }));
  if (!is_etcds) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "it is a bbolt database, and not one of etcd's: there is no bucket `key`");
  }
  COPPICE_RETURN_IF_ERROR(
      bolt_.Scan(kMetaBucket, [&](std::string_view key, std::string_view value) {
        if (key == kStorageVersion) version_ = value;
        return OkStatus();
      }));
  if (version_.empty() || MinorOf(version_) <= kMinorKnown) return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    fmt::format("it has etcd's storage version {}, and this release knows those up "
                                "to 3.{}: use a newer one",
                                version_, kMinorKnown));
}

StatusOr<EtcdReader::Summary> EtcdReader::Summarize() const {
  Summary summary;
  summary.bytes = bolt_.bytes();
  summary.version = version_;
  std::unordered_set<std::string_view> live;
  // Views of the file, not of the record that is made to check a row.
  const auto count = [&](std::string_view key, std::string_view value) {
    mvcc::RowId id;
    bool tombstone = false;
    if (!ParseEtcdKey(key, id, tombstone)) return BadRow(id.main);
    summary.revision = id.main;
    if (value.empty()) return OkStatus();
    WireReader in(value);
    std::uint32_t field = 0;
    WireType type{};
    std::string_view name;
    if (!in.Tag(field, type) || field != 1 || type != WireType::kBytes || !in.Bytes(name)) {
      return BadRow(id.main);
    }
    tombstone ? (void)live.erase(name) : (void)live.insert(name);
    return OkStatus();
  };
  COPPICE_RETURN_IF_ERROR(bolt_.ScanBuckets([&](std::string_view bucket) {
    summary.hash = Crc32c(summary.hash, bucket);
    return bolt_.Scan(bucket, [&](std::string_view key, std::string_view value) {
      summary.hash = Crc32c(Crc32c(summary.hash, key), value);
      return bucket == kKeyBucket ? count(key, value) : OkStatus();
    });
  }));
  summary.keys = live.size();
  return summary;
}

StatusOr<Revisions> EtcdReader::ReadRevisions() const {
  Revisions revisions;
  COPPICE_RETURN_IF_ERROR(bolt_.Scan(kKeyBucket, [&](std::string_view key, std::string_view) {
    mvcc::RowId id;
    bool tombstone = false;
    if (!ParseEtcdKey(key, id, tombstone)) return BadRow(id.main);
    revisions.last = std::max(revisions.last, id.main);
    return OkStatus();
  }));
  COPPICE_RETURN_IF_ERROR(ReadCompaction(bolt_, revisions));
  revisions.last = std::max(revisions.last, revisions.compacted);
  return revisions;
}

Status EtcdReader::Fill(mvcc::KvEngine& engine, const FillOptions& options) const {
  Filler filler(engine);
  Revisions revisions;
  COPPICE_ASSIGN_OR_RETURN(const RestoredAuth restored, ReadAuth(bolt_, options.without_auth));
  COPPICE_ASSIGN_OR_RETURN(const std::string read_leases, ReadLeasedPrefixesRow(bolt_));
  if (!read_leases.empty()) {
    COPPICE_RETURN_IF_ERROR(filler.AddMeta(replica::kLeasedPrefixesKey, read_leases));
  }
  COPPICE_RETURN_IF_ERROR(FillAuth(restored, options, filler));
  COPPICE_RETURN_IF_ERROR(FillKeys(bolt_, options, filler, revisions));
  COPPICE_RETURN_IF_ERROR(FillLeases(bolt_, filler));
  COPPICE_RETURN_IF_ERROR(ReadCompaction(bolt_, revisions));
  revisions.last = std::max(revisions.last, revisions.compacted);
  if (options.bump > std::numeric_limits<Revision>::max() / 2 - revisions.last) {
    return MakeStatus(StatusCode::kInvalidArgument, "--bump-revision is too large");
  }
  if (options.bump > 0) revisions.compacted = revisions.last += options.bump;
  if (revisions.compacted > 0) {
    COPPICE_RETURN_IF_ERROR(
        filler.AddMeta(mvcc::kMetaCompact, mvcc::EncodeRevision(revisions.compacted)));
  }
  const mvcc::AppliedMark mark{Index(kAppliedIndex), Term(1), revisions.last};
  COPPICE_RETURN_IF_ERROR(filler.AddMeta(mvcc::kMetaApplied, mvcc::EncodeApplied(mark)));
  const int format = RestoredFormat(restored.enabled, !read_leases.empty());
  COPPICE_RETURN_IF_ERROR(filler.AddMeta(mvcc::kMetaFormat, std::to_string(format)));
  return filler.Finish();
}

}  // namespace coppice::backup
