#pragma once

// Decides whether a newer backup makes an older one redundant. Neither the revision nor the cluster
// ID can tell: a voter that starts empty has the old ID, and reaches the old revision in time.

#include "common/backup/etcd_reader.h"
#include "common/replica/lineage.h"

namespace coppice::backup {

// BackupPoint says where in which history a backup was taken.
struct BackupPoint {
  Revision revision = 0;
  replica::Lineage lineage{};  // without terms if etcd or a release before 0.17 wrote the backup
};

StatusOr<BackupPoint> ReadBackupPoint(const EtcdReader& file);

enum class Succession {
  kContinues,     // The cluster went through the older state to reach the newer one.
  kBehind,        // The newer backup has a lower revision.
  kOtherHistory,  // Also if only the older backup names its history.
  kUnnamed,       // Only the newer backup names its history, and its revision is not lower.
};
// If neither backup names its history, only the revisions count. Pure.
Succession JudgeSuccession(const BackupPoint& older, const BackupPoint& newer);

}  // namespace coppice::backup
