#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/backup/bolt_reader.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/mvcc/store.h"

namespace coppice::backup {

// EtcdReader reads a backup that etcd or Coppice has made, or the database of an etcd server that
// is not running, and makes a store of it. `file` is all of it, and outlives the reader. Errors say
// what is wrong with the file. Thread: any.
class EtcdReader {
 public:
  enum class Hash { kNeeded, kIfThere, kIgnored };
  // A hash that does not match, unless it is ignored: DataLoss. A backup of a newer etcd than is
  // known: FailedPrecondition.
  static StatusOr<EtcdReader> Open(std::string_view file, Hash hash);

  // As `etcdutl snapshot status` has it.
  struct Summary {
    std::uint32_t hash = 0;  // CRC32C over all buckets
    Revision revision = 0;
    std::uint64_t keys = 0;   // that are not deleted
    std::uint64_t bytes = 0;  // of the database
    std::string version;      // of the storage; empty before etcd 3.6
  };
  StatusOr<Summary> Summarize() const;

  struct FillOptions {
    // Added to the revision, so that clients of the cluster that was lost never see it go back.
    // All before is then compacted: watches say so, instead of missing events.
    Revision bump = 0;
    // Disables authentication. Users and roles are restored either way.
    bool without_auth = false;
    std::function<void(const std::string&)> warn = nullptr;  // about users and roles
    // Called for each revision of a key. Counting the total costs one more pass over the keys.
    std::function<void(std::uint64_t done, std::uint64_t total)> progress = nullptr;
  };
  // Keys with their history, revisions, leases, users, roles and the read lease list, in the oldest
  // store format that can hold them. The engine is empty before, and on disk after.
  // The state is that as of entry 1, term 1: the log goes on after it.
  static constexpr std::uint64_t kAppliedIndex = 1;
  Status Fill(mvcc::KvEngine& engine, const FillOptions& options) const;

  // The newest revision, and that of the last compaction; 0 if there was none.
  struct Revisions {
    Revision last = 1;
    Revision compacted = 0;
  };
  StatusOr<Revisions> ReadRevisions() const;
  const BoltReader& bolt() const { return bolt_; }

  // Tells the cluster that is made of it from others: the same for the same file.
  std::uint64_t digest() const { return digest_; }

 private:
  explicit EtcdReader(const BoltReader& bolt) : bolt_(bolt) {}
  Status CheckVersion();

  BoltReader bolt_;
  std::string version_;
  std::uint64_t digest_ = 0;
};

}  // namespace coppice::backup
