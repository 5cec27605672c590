#pragma once

#include <string>
#include <string_view>

#include "common/mvcc/record.h"
#include "common/mvcc_types/ops.h"

namespace coppice::backup {

// How etcd stores versions of keys, and leases, in its buckets `key` and `lease` (etcd
// server/storage/mvcc/revision.go, api/mvccpb/kv.proto, server/lease/leasepb/lease.proto).

// Parses a key that mvcc::EtcdKey made. False if it is malformed.
bool ParseEtcdKey(std::string_view key, mvcc::RowId& id, bool& tombstone);

// Parses a value that mvcc::EtcdValue made. Null if it is malformed.
mvcc::RecordPtr ParseEtcdValue(std::string_view value, mvcc::RowId id, bool tombstone);

std::string EtcdLeaseKey(std::int64_t id);
std::string EtcdLease(const mvcc::Lease& lease);
// All but its `granted`, which etcd has not.
bool ParseEtcdLease(std::string_view bytes, mvcc::Lease& lease);

// The buckets that a backup of etcd has. Those of authentication are kept as they are.
constexpr std::string_view kKeyBucket = "key";
constexpr std::string_view kLeaseBucket = "lease";
constexpr std::string_view kMetaBucket = "meta";
constexpr std::string_view kAuthBucket = "auth";
constexpr std::string_view kAuthBuckets[] = {kAuthBucket, "authRoles", "authUsers"};
constexpr std::string_view kAuthEnabled = "authEnabled";  // in `auth`: one byte, 0 or 1
// Where the store keeps their items: in KvEngine::Family::kMeta, as this, BUCKET/KEY.
constexpr std::string_view kKeptPrefix = "etcd/";

// Coppice's own bucket, which etcd and releases before 0.4 ignore. It is absent if it has no row.
constexpr std::string_view kCoppiceBucket = "coppice";
constexpr std::string_view kReadLeasesRow = "readLeases";  // replica::EncodeLeasedPrefixes
constexpr std::string_view kLineageRow = "lineage";        // replica::EncodeLineage

// In `meta`.
constexpr std::string_view kScheduledCompaction = "scheduledCompactRev";
constexpr std::string_view kFinishedCompaction = "finishedCompactRev";
constexpr std::string_view kStorageVersion = "storageVersion";
constexpr std::string_view kWrittenVersion = "3.6.0";  // which etcd 3.6 and 3.7 take

}  // namespace coppice::backup
