#include "client/ctl/history/extract.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "common/backup/etcd_rows.h"

namespace coppice::ctl {
namespace {

// The encoded mvccpb.KeyValue of each key, in the mapped file.
using BackupRows = std::map<std::string, std::string_view>;

bool ParseBackupRow(std::string_view row, mvccpb::KeyValue& pair) {
  return pair.ParseFromArray(row.data(), static_cast<int>(row.size())) && !pair.key().empty();
}

Status FindBackupRows(const backup::EtcdReader& file, std::string_view prefix, Revision revision,
                      BackupRows& rows) {
  mvccpb::KeyValue pair;
  return file.bolt().Scan(backup::kKeyBucket, [&](std::string_view name, std::string_view row) {
    if (row.empty()) return OkStatus();  // It only marks a revision.
    mvcc::RowId id;
    bool tombstone = false;
    if (!backup::ParseEtcdKey(name, id, tombstone) || !ParseBackupRow(row, pair)) {
      return MakeStatus(StatusCode::kDataLoss,
                        fmt::format("snapshot is corrupt: malformed row at revision {}", id.main));
    }
    if (id.main > revision || !pair.key().starts_with(prefix)) return OkStatus();
    if (tombstone) {
      rows.erase(pair.key());
    } else {
      rows[pair.key()] = row;
    }
    return OkStatus();
  });
}

}  // namespace

Status PlanExtraction(const backup::EtcdReader& file, std::string_view prefix, Revision revision,
                      Recovery& recovery) {
  COPPICE_ASSIGN_OR_RETURN(const auto held, file.ReadRevisions());
  if (revision == 0) revision = held.last;
  if (revision > held.last) {
    return MakeStatus(
        StatusCode::kOutOfRange,
        fmt::format("revision {} is in the future: the backup ends at {}", revision, held.last));
  }
  if (revision < held.compacted) {
    return MakeStatus(StatusCode::kOutOfRange,
                      fmt::format("revision {} has been compacted: the backup starts at {}",
                                  revision, held.compacted));
  }
  BackupRows rows;
  COPPICE_RETURN_IF_ERROR(FindBackupRows(file, prefix, revision, rows));
  if (rows.empty()) {
    return MakeStatus(StatusCode::kNotFound,
                      fmt::format("no key has the prefix {} at revision {}; try an earlier --rev",
                                  ShownBytes(prefix, false), revision));
  }
  recovery.repairs().reserve(rows.size());
  mvccpb::KeyValue pair;
  for (auto row = rows.begin(); row != rows.end(); row = rows.erase(row)) {
    if (!ParseBackupRow(row->second, pair)) {
      return MakeStatus(StatusCode::kDataLoss, "the file changed while it was being read");
    }
    recovery.repairs().push_back({.key = row->first});
    if (const Outcome failed = recovery.SetTarget(recovery.repairs().back(), &pair)) {
      return MakeStatus(StatusCode::kResourceExhausted, failed->message);
    }
  }
  return OkStatus();
}

Outcome PlanReplacement(Recovery& recovery) {
  std::vector<KeyRepair>& repairs = recovery.repairs();
  const std::size_t saved = repairs.size();
  std::size_t at = 0;
  Outcome failed = recovery.reader().List([&](const std::string& key, Revision modified) {
    while (at < saved && repairs[at].key < key) ++at;
    if (at < saved && repairs[at].key == key) {
      repairs[at].expected = modified;
    } else {
      repairs.push_back({.key = key, .expected = modified, .remove = true});
    }
  });
  if (failed) return failed;
  std::ranges::inplace_merge(repairs, repairs.begin() + static_cast<std::ptrdiff_t>(saved), {},
                             &KeyRepair::key);
  return {};
}

}  // namespace coppice::ctl
