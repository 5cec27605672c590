#include "client/ctl/offline/stopped_node.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <unordered_map>
#include <utility>

#include "client/ctl/offline/overlay_engine.h"
#include "client/ctl/offline/replay_log.h"
#include "client/ctl/progress_bar.h"
#include "common/backup/etcd_file.h"
#include "common/io/disk/posix_disk.h"
#include "common/mvcc/checkpoint.h"
#include "common/mvcc/generation.h"
#include "common/mvcc/lease_index.h"
#include "common/mvcc/rocksdb/rocksdb_reader.h"
#include "common/mvcc/rows.h"
#include "common/mvcc_types/attach_codec.h"
#include "common/process/data_dir/data_dir.h"
#include "common/process/data_dir/rules_floor.h"
#include "common/process/data_dir/served_mark.h"
#include "common/process/data_dir/store_place.h"
#include "voter/wal/format.h"

namespace coppice::ctl {
namespace {

constexpr std::size_t kBackupPieceBytes = 512U << 10;
// Long enough for a restore, and for an owner that is still alive to reconnect and renew.
constexpr std::int64_t kStandInLeaseTtlS = 3600;

Status Unsuitable(std::string_view why) {
  return MakeStatus(StatusCode::kFailedPrecondition, why);
}

// Returns the folder that has the node's store: `data_dir` for a learner, or a voter's `member`.
StatusOr<std::string> FindNodeFolder(const std::string& data_dir) {
  std::error_code error;
  if (const std::filesystem::directory_iterator probe(data_dir, error); error) {
    return Unsuitable("cannot read this directory: " + error.message());
  }
  // A file that cannot be examined counts, so that opening it reports the cause.
  const auto has = [&](const char* name) {
    return std::filesystem::exists(data_dir + name, error) || error;
  };
  if (has("/identity")) return data_dir;
  if (has("/member/store") || has("/member/store.place")) return data_dir + "/member";
  if (has("/member/snap/db")) {
    return Unsuitable(
        "this is the data directory of an etcd server: use its file member/snap/db "
        "with `snapshot restore --skip-hash-check`");
  }
  return Unsuitable(
      "found no store: give the --data-dir of a voter or learner, or a kept store "
      "such as DATA_DIR/kept/1");
}

// Leaves `out` unchanged if the row is absent.
template <typename Value>
Status ReadMetaRow(const mvcc::KvSnapshot& rows, std::string_view key,
                   bool (*decode)(std::string_view, Value&), Value& out) {
  bool valid = true;
  COPPICE_RETURN_IF_ERROR(
      rows.Scan(mvcc::KvEngine::Family::kMeta, key, "", [&](auto found, auto bytes) {
        valid = found != key || decode(bytes, out);
        return false;
      }));
  if (valid) return OkStatus();
  return MakeStatus(StatusCode::kDataLoss, fmt::format("the store's row {} is malformed", key));
}

Index ServedIndexIn(io::Disk& disk, const std::string& folder) {
  process::ServedMark mark(disk, folder);
  mark.Load();
  return mark.recovered().index;
}

// RowsThrough hides the rows that an unfinished load from etcd has staged above a revision.
class RowsThrough final : public mvcc::KvSnapshot {
 public:
  RowsThrough(std::shared_ptr<const mvcc::KvSnapshot> rows, Revision revision)
      : rows_(std::move(rows)), end_(mvcc::RowKey({revision + 1, 0})) {}

  Status Scan(mvcc::KvEngine::Family family, std::string_view begin, std::string_view end,
              const OverlayEngine::Visitor& visit) const override {
    if (family == mvcc::KvEngine::Family::kRev && (end.empty() || end > end_)) end = end_;
    return rows_->Scan(family, begin, end, visit);
  }

 private:
  const std::shared_ptr<const mvcc::KvSnapshot> rows_;
  const std::string end_;
};

// Returns the leases that current keys name.
StatusOr<std::set<std::int64_t>> LeasesInUse(const mvcc::KvSnapshot& rows) {
  std::unordered_map<std::string, std::int64_t> leased;
  COPPICE_RETURN_IF_ERROR(rows.Scan(mvcc::KvEngine::Family::kRev, "", "", [&](auto key, auto row) {
    mvcc::RowId id;
    const mvcc::RecordPtr record = mvcc::ParseRowKey(key, id) ? mvcc::ParseRow(id, row) : nullptr;
    if (record == nullptr) return true;  // Writing the backup reports it.
    if (record->lease() != 0) {
      leased[std::string(record->key())] = record->lease();
    } else {
      leased.erase(std::string(record->key()));
    }
    return true;
  }));
  std::set<std::int64_t> ids;
  for (const auto& [key, id] : leased) ids.insert(id);
  return ids;
}

// A copy of etcd knows each key's lease ID, but not the leases. Without them, a restored lock
// would be held for ever.
StatusOr<std::shared_ptr<const mvcc::KvSnapshot>> WithStandInLeases(
    std::shared_ptr<const mvcc::KvSnapshot> rows) {
  COPPICE_ASSIGN_OR_RETURN(const std::set<std::int64_t> ids, LeasesInUse(*rows));
  OverlayEngine engine(std::move(rows));
  for (const std::int64_t id : ids) {
    const mvcc::KvEngine::Write write{
        mvcc::KvEngine::Family::kMeta, mvcc::LeaseKey(id),
        mvcc::EncodeLease({.id = id, .ttl = kStandInLeaseTtlS, .granted = Index(1)})};
    COPPICE_RETURN_IF_ERROR(engine.Apply({&write, 1}));
  }
  return engine.rows();
}

}  // namespace

std::vector<std::string> KeptStoresIn(const std::string& data_dir) {
  const std::filesystem::path top(data_dir);
  std::vector<std::string> paths = {top / "replaced"};
  if (const auto names = io::ReadOnlyDisk().List(top / "kept"); names.ok()) {
    for (const std::string& name : *names) paths.push_back(top / "kept" / name);
  }
  std::erase_if(paths, [](const std::string& path) {
    std::error_code ignored;
    return !std::filesystem::exists(path + "/identity", ignored);
  });
  return paths;
}

StatusOr<StoppedNode> StoppedNode::Open(const std::string& data_dir, bool without_log) {
  io::ReadOnlyDisk disk;
  StoppedNode node;
  COPPICE_ASSIGN_OR_RETURN(const std::string folder, FindNodeFolder(data_dir));
  COPPICE_RETURN_IF_ERROR(node.Lock(disk, folder + "/lock"));
  // A restored voter has no log before its first start.
  COPPICE_ASSIGN_OR_RETURN(const bool has_log, process::NeedsWal(disk, data_dir));
  COPPICE_RETURN_IF_ERROR(node.Load(disk, folder, has_log && !without_log));
  if (node.last_.applied == Index(0)) return Unsuitable("its store is empty");
  COPPICE_RETURN_IF_ERROR(node.CheckAttachment());
  const bool skips_log = has_log && without_log;
  if (skips_log) {
    node.warnings_.emplace_back("without the log, the backup may lack acknowledged writes");
  }
  if (skips_log || folder == data_dir) node.WarnOfLostEntries(disk, folder);
  if (node.last_.revision == 1) node.warnings_.emplace_back("this store has no keys");
  return node;
}

StatusOr<StoppedNode> StoppedNode::OfRows(std::shared_ptr<const mvcc::KvSnapshot> rows) {
  StoppedNode node;
  COPPICE_ASSIGN_OR_RETURN(node.flushed_, mvcc::ReadAppliedMark(*rows));
  node.last_ = node.flushed_;
  node.rows_ = std::move(rows);
  COPPICE_RETURN_IF_ERROR(node.CheckAttachment());
  return node;
}

// A kept store or a freshly restored directory may have no lock file.
Status StoppedNode::Lock(io::Disk& disk, const std::string& path) {
  auto lock = disk.Lock(path);
  if (lock.status().code() == StatusCode::kNotFound) return OkStatus();
  if (lock.status().code() == StatusCode::kFailedPrecondition) {
    return Unsuitable(fmt::format(
        "a running node has locked {}: stop it, or use --endpoints instead of --data-dir", path));
  }
  COPPICE_RETURN_IF_ERROR(lock.status());
  locks_.push_back(*std::move(lock));
  return OkStatus();
}

Status StoppedNode::Load(io::Disk& disk, const std::string& folder, bool replays) {
  COPPICE_ASSIGN_OR_RETURN(const auto place, process::StorePlace::Load(disk, folder));
  COPPICE_ASSIGN_OR_RETURN(auto stored, mvcc::ReadRocksDb(place.path()));
  auto engine = std::make_unique<OverlayEngine>(std::move(stored));
  rows_ = engine->rows();
  COPPICE_RETURN_IF_ERROR(mvcc::CheckFormat(*engine));
  COPPICE_RETURN_IF_ERROR(ReadMetaRow(*rows_, mvcc::kMetaApplied, mvcc::DecodeApplied, flushed_));
  last_ = flushed_;
  if (!replays) return OkStatus();

  // With --wal-dir, a copy of the directory still links to the original's log.
  const std::string log = folder + "/wal";
  COPPICE_RETURN_IF_ERROR(Lock(disk, fmt::format("{}/{}", log, wal::kLockName)));
  const auto commit = ReplayLog(disk, log, place.taken_at(), flushed_, std::move(engine));
  if (!commit.ok()) {
    return MakeStatus(commit.status().code(),
                      fmt::format("cannot replay the log: {}. --without-log saves the store alone, "
                                  "which may lack acknowledged writes",
                                  MessageOf(commit.status())));
  }
  COPPICE_RETURN_IF_ERROR(ReadMetaRow(*rows_, mvcc::kMetaApplied, mvcc::DecodeApplied, last_));
  const Index committed = std::max({*commit, flushed_.applied, ServedIndexIn(disk, folder)});
  if (committed < last_.applied) {
    warnings_.push_back(
        fmt::format("the backup includes log entries {} to {}, which are not known to be committed",
                    committed.value() + 1, last_.applied.value()));
  }
  return OkStatus();
}

Status StoppedNode::CheckAttachment() {
  mvcc::Attachment attachment;
  COPPICE_RETURN_IF_ERROR(
      ReadMetaRow(*rows_, mvcc::kMetaAttachment, mvcc::DecodeAttachment, attachment));
  if (attachment.mode == mvcc::AttachMode::kNone || attachment.mode == mvcc::AttachMode::kOwn) {
    return OkStatus();
  }
  COPPICE_ASSIGN_OR_RETURN(rows_,
                           WithStandInLeases(std::make_shared<RowsThrough>(rows_, last_.revision)));
  warnings_.emplace_back(
      "this is a copy of an attached etcd, without its passwords and TTLs: each lease gets a TTL "
      "of one hour, and a restore needs --without-auth if users log in with passwords");
  return OkStatus();
}

void StoppedNode::WarnOfLostEntries(io::Disk& disk, const std::string& folder) {
  if (const Index served = ServedIndexIn(disk, folder); served > last_.applied) {
    warnings_.push_back(
        fmt::format("the backup lacks entries {} to {}, which the node had applied but not flushed",
                    last_.applied.value() + 1, served.value()));
  }
  process::RulesFloor floor(disk, folder);
  floor.BeforeOpen(/*first_start=*/false);
  if (floor.recovered() > last_.applied) {
    warnings_.emplace_back(
        "users and roles may be older than those that the node enforced: after "
        "a restore, check them and `auth status` before clients connect");
  }
}

Status StoppedNode::WriteBackup(const BackupSink& add) const {
  ProgressBar bar("Saving", ProgressUnit::kBytes);
  bar.Note("reading the store");
  backup::EtcdFile file(*rows_);
  COPPICE_RETURN_IF_ERROR(file.Measure([] { return true; }));
  std::uint64_t written = 0;
  std::string piece;
  for (bool more = true; more; piece.clear()) {
    COPPICE_ASSIGN_OR_RETURN(more, file.Next(kBackupPieceBytes, piece));
    COPPICE_RETURN_IF_ERROR(add(piece));
    written += piece.size();
    bar.Update(written, file.bytes());
  }
  return OkStatus();
}

std::string StoppedNode::Summary() const {
  std::string line =
      fmt::format("Revision {}, applied index {}", last_.revision, last_.applied.value());
  if (last_.applied == flushed_.applied) return line;
  return fmt::format("{} (replayed the log from entry {})", line, flushed_.applied.value() + 1);
}

}  // namespace coppice::ctl
