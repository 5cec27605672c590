#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "common/api/watch/watch_writer.h"
#include "common/base/status.h"
#include "common/mvcc_types/ops.h"

namespace coppice::api {

// WatchRights says what the client of a stream may watch. Its rules must be at least as new as any
// event that the source has.
class WatchRights {
 public:
  virtual ~WatchRights() = default;
  virtual std::uint64_t version() const = 0;  // auth::PolicyVersion
  // Returns kNone, kUserEmpty, kInvalidToken or kPermissionDenied.
  virtual mvcc::Error Check(const mvcc::KeyRange& range) = 0;
  // Records that a watch is refused or canceled, and returns etcd's error.
  virtual Status Refuse(mvcc::Error error) = 0;
};

using WatchersById = absl::btree_map<std::int64_t, mvcc::Watcher*>;

// WatchGuard enforces the WatchRights of one stream. Pure. Thread: its session's.
//
// A watcher is checked against its own range when it opens. After the rules change, each delivery
// is checked until a sweep has been over all watchers. One that has lost its right is canceled, and
// a stream whose login is no longer valid ends as Unavailable, so that its client logs in and
// resumes.
class WatchGuard {
 public:
  // Without `rights` it allows everything. It sets `finish` if the stream must end.
  WatchGuard(WatchRights* rights, const mvcc::WatchSource& source, const WatchersById& watchers,
             WatchOut& out, std::optional<Status>& finish)
      : rights_(rights), source_(source), watchers_(watchers), out_(out), finish_(finish) {}

  // Why `range` may not be watched; empty if it may.
  std::string Refusal(const mvcc::KeyRange& range);
  bool MayDeliver(const mvcc::Watcher& watcher) { return rights_ == nullptr || Permits(watcher); }
  // Checks some more watchers, if the rules have changed.
  void Sweep();
  bool sweeping() const { return sweep_from_.has_value(); }

  // The IDs of the watchers that get nothing more. The session cancels them in its next Poll.
  const absl::btree_set<std::int64_t>& revoked() const { return revoked_; }
  // Records a refusal, and returns its cancel_reason.
  std::string Refuse(mvcc::Error error);
  void Forget(std::int64_t id) { revoked_.erase(id); }

 private:
  bool Permits(const mvcc::Watcher& watcher);
  void NoteNewRules();
  void Recheck(const mvcc::Watcher& watcher);

  WatchRights* const rights_;
  const mvcc::WatchSource& source_;
  const WatchersById& watchers_;
  WatchOut& out_;
  std::optional<Status>& finish_;
  std::uint64_t rules_version_ = 0;         // as last seen
  std::optional<std::int64_t> sweep_from_;  // the id with which the sweep goes on, if there is one
  bool sweep_again_ = false;                // the rules changed during the sweep
  absl::btree_set<std::int64_t> revoked_;
};

}  // namespace coppice::api
