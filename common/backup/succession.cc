#include "common/backup/succession.h"

#include <algorithm>

#include "common/backup/etcd_rows.h"

namespace coppice::backup {

StatusOr<BackupPoint> ReadBackupPoint(const EtcdReader& file) {
  COPPICE_ASSIGN_OR_RETURN(const auto revisions, file.ReadRevisions());
  BackupPoint point{.revision = revisions.last};
  COPPICE_RETURN_IF_ERROR(
      file.bolt().Scan(kCoppiceBucket, [&](std::string_view key, std::string_view value) {
        if (key != kLineageRow || replica::DecodeLineage(value, point.lineage)) return OkStatus();
        return MakeStatus(StatusCode::kFailedPrecondition, "its history's term IDs are malformed");
      }));
  return point;
}

Succession JudgeSuccession(const BackupPoint& older, const BackupPoint& newer) {
  const replica::TermStarts& before = *older.lineage.terms;
  const replica::TermStarts& after = *newer.lineage.terms;
  if (!before.empty()) {
    // Lists with gaps can fit together by chance, so they must also share a term.
    const auto id = &replica::TermStart::id;
    const bool related = std::ranges::find_first_of(before, after, {}, id, id) != before.end();
    if (!related || replica::Diverge(older.lineage, newer.lineage) ||
        replica::Diverge(newer.lineage, older.lineage)) {
      return Succession::kOtherHistory;
    }
  }
  if (newer.revision < older.revision) return Succession::kBehind;
  return before.empty() && !after.empty() ? Succession::kUnnamed : Succession::kContinues;
}

}  // namespace coppice::backup
