#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/ids.h"

namespace coppice::mvcc {

// These numbers are in the log, the store, the metrics and coppice.proto.
enum class AttachMode : std::uint8_t {
  kNone = 0,   // the cluster has never attached to etcd
  kLoading,    // rows are staged above the store's revision, so it cannot be read
  kFollowing,  // the store has etcd's history up to its revision
  kFencing,    // the same, during a cutover
  kOwn,        // the cutover is complete
  kDiverged,   // etcd's history is not the store's; final
};

// Attachment is the replicated state of a cluster that copies an etcd, or once did (ADR 0044).
struct Attachment {
  AttachMode mode = AttachMode::kNone;
  std::uint64_t etcd_cluster = 0;
  // A lower bound of etcd's applied index minus its revision, which falls only at a restore.
  std::int64_t index_lead = 0;
  // While loading: the last row that is staged, the number of keys erased, and the compaction
  // revision below which the staged history has holes.
  Revision staged_revision = 0;
  std::uint32_t staged_sub = 0;
  std::uint32_t erased = 0;
  Revision staged_compaction = 0;
  // Cutovers that have reached kFencing. All but a current or completed one were aborted.
  std::uint64_t attempts = 0;
  std::uint64_t auth_revision = 0;  // etcd's, as of the password hashes of the last attempt
  Revision verified_revision = 0;   // of the last compaction whose hash was equal to etcd's
  std::uint32_t verified_hash = 0;
  std::string reason{};  // why it has diverged, or why the last cutover was aborted
  bool operator==(const Attachment&) const = default;
};
using AttachmentPtr = std::shared_ptr<const Attachment>;  // null stands for kNone

inline AttachMode ModeOf(const AttachmentPtr& attachment) {
  return attachment == nullptr ? AttachMode::kNone : attachment->mode;
}

// Whether keys and leases belong to etcd.
inline bool IsAttached(const AttachmentPtr& attachment) {
  return attachment != nullptr && attachment->mode != AttachMode::kOwn;
}

inline bool IsReadable(const AttachmentPtr& attachment) {
  const AttachMode mode = ModeOf(attachment);
  return mode != AttachMode::kLoading && mode != AttachMode::kDiverged;
}

}  // namespace coppice::mvcc
