#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc_types/attachment.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::mvcc {

// What clients ask of the store, parsed once at the edge. Numbers are etcd's (rpc.proto).

enum class SortOrder : std::uint8_t { kNone = 0, kAscend = 1, kDescend = 2 };
enum class SortTarget : std::uint8_t { kKey = 0, kVersion = 1, kCreate = 2, kMod = 3, kValue = 4 };

struct RangeOp {
  KeyRange range{};
  std::int64_t limit = 0;  // 0 = none
  Revision revision = 0;   // 0 = latest
  SortOrder sort_order = SortOrder::kNone;
  SortTarget sort_target = SortTarget::kKey;
  bool keys_only = false;
  bool count_only = false;
  Revision min_mod_revision = 0;
  Revision max_mod_revision = 0;
  Revision min_create_revision = 0;
  Revision max_create_revision = 0;

  bool filtered() const {
    return min_mod_revision != 0 || max_mod_revision != 0 || min_create_revision != 0 ||
           max_create_revision != 0;
  }
};

struct PutOp {
  std::string key{};
  std::string value{};
  std::int64_t lease = 0;
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
};

struct DeleteOp {
  KeyRange range{};
  bool prev_kv = false;
};

enum class CompareTarget : std::uint8_t {
  kVersion = 0,
  kCreate = 1,
  kMod = 2,
  kValue = 3,
  kLease = 4
};
enum class CompareResult : std::uint8_t { kEqual = 0, kGreater = 1, kLess = 2, kNotEqual = 3 };

// Holds if it holds for every key in the range. A key that does not exist compares as all zeros,
// except that a value compare of it fails; an empty range holds (etcd applyCompares).
struct Compare {
  KeyRange range{};
  CompareTarget target = CompareTarget::kVersion;
  CompareResult result = CompareResult::kEqual;
  std::int64_t number = 0;
  std::string value{};
};

struct TxnOp;
using Op = std::variant<RangeOp, PutOp, DeleteOp, std::unique_ptr<TxnOp>>;
struct TxnOp {
  std::vector<Compare> compares;
  std::vector<Op> success;
  std::vector<Op> failure;
};
// No branch, nested ones included, can write: it takes the read path.
bool ReadOnly(const TxnOp& txn);

struct CompactOp {
  Revision revision = 0;
};

enum class AlarmType : std::uint8_t { kNone = 0, kNoSpace = 1, kCorrupt = 2 };
struct AlarmOp {  // raise or clear; replicated, makes no revision
  bool activate = false;
  NodeId member{};
  AlarmType type = AlarmType::kNone;
};

// Lease is what is replicated of a lease: all but its deadline, which only the leader knows
// (replica::Lessor). The keys that were last put with its id belong to it.
struct Lease {
  std::int64_t id = 0;
  std::int64_t ttl = 0;        // seconds
  std::int64_t remaining = 0;  // seconds that were left when a checkpoint said so; 0: as `ttl`
  Index granted;               // by this entry: tells it from an earlier one of the same id
  bool operator==(const Lease&) const = default;
};

// Leases make no revision. Only the keys that go with one do.
struct LeaseGrantOp {
  std::int64_t id = 0;  // final, as is the ttl: whoever proposes it chooses
  std::int64_t ttl = 0;
};
// Ends a lease and deletes its keys, in one revision.
struct LeaseRevokeOp {
  std::int64_t id = 0;
  // Only the lease that this entry granted (it has expired); 0: whichever has the id.
  Index granted{};
};
// Remembers how much time leases have left, so that they end whatever the number of elections.
struct LeaseCheckpointOp {
  struct Item {
    std::int64_t id = 0;
    Index granted;
    std::int64_t remaining = 0;  // seconds; 0: all of its ttl again
  };
  std::vector<Item> items;
};

// AuthOp changes users, roles or sessions. It makes no revision. common/auth/change.h has its
// codec.
struct AuthOp {
  std::string change;
};

// ReadLeaseOp changes the list of prefixes with read leases. The store only checks its actor;
// state::Machine keeps the list.
struct ReadLeaseOp {
  enum class Kind : std::uint8_t { kAdd = 0, kRemove = 1, kSetDuration = 2 };
  Kind kind = Kind::kAdd;
  std::string prefix{};
  std::int64_t duration_us = 0;
};

// MirrorRow is one version of a key as etcd has it. Version 0 is a deletion.
struct MirrorRow {
  std::string key{};
  std::string value{};
  Revision create = 0;
  Revision revision = 0;
  std::uint32_t sub = 0;  // its place in the revision
  std::int64_t version = 0;
  std::int64_t lease = 0;

  bool valid() const {
    return !key.empty() && revision > 0 && (version == 0 || (create > 0 && create <= revision));
  }
  std::size_t bytes() const { return sizeof(MirrorRow) + key.size() + value.size(); }
  bool operator==(const MirrorRow&) const = default;
};

// MirrorOp adds whole revisions of the attached etcd, and then compacts. It does nothing unless
// they directly follow the store's revision.
struct MirrorOp {
  std::vector<MirrorRow> rows{};
  Revision compaction = 0;  // 0: none
};

// AttachOp replaces the store's Attachment, except for the position of what is staged.
struct AttachOp {
  Attachment state{};
  // If the new mode is kLoading, these are staged: keys whose deletion etcd has compacted away, and
  // rows in ascending order. Rows that the store has are skipped.
  std::vector<std::string> erase{};
  std::vector<MirrorRow> rows{};
  Revision revision = 0;        // if it ends kLoading: the revision that is now complete
  std::vector<Lease> leases{};  // if the new mode is kOwn: etcd's leases, by ID and TTL
};

// Actor says on whose behalf a command was proposed. It is checked again at apply.
struct Actor {
  enum class Kind : std::uint8_t { kAnonymous = 0, kUser = 1, kCluster = 2 };
  Kind kind = Kind::kAnonymous;  // also of every client's command while authentication is off
  std::string user{};
  std::uint64_t epoch = 0;  // of the user's login; 0: a certificate named the user
  bool operator==(const Actor&) const = default;
};

// The payload of a kCommand entry.
using Command =
    std::variant<PutOp, DeleteOp, TxnOp, CompactOp, AlarmOp, LeaseGrantOp, LeaseRevokeOp,
                 LeaseCheckpointOp, AuthOp, ReadLeaseOp, MirrorOp, AttachOp>;
std::string EncodeCommand(const Command& command, const Actor& actor = {});
bool DecodeCommand(std::string_view bytes, Command& out, Actor* actor = nullptr);
// Whether the encoded command is an AuthOp.
bool IsAuthCommand(std::string_view bytes);
bool IsReadLeaseCommand(std::string_view bytes);
bool IsAttachCommand(std::string_view bytes);
bool IsLeaseRevokeCommand(std::string_view bytes);
// Whether the NOSPACE alarm refuses it: it puts, in any branch, or grants a lease.
bool NeedsSpace(const Command& command);

// Why an operation was refused; common/api maps each to etcd's code and message.
enum class Error : std::uint8_t {
  kNone = 0,
  kCompacted,
  kFutureRevision,
  kNoSpace,
  kKeyNotFound,  // ignore_value or ignore_lease of a key that is not there
  kLeaseNotFound,
  kLeaseExists,
  kCorrupt,     // the CORRUPT alarm is up
  kUnreadable,  // this node cannot read a version's row from its disk now
  kDamaged,     // its disk has lost such a row
  // Refusals of the caller.
  kUserEmpty,
  kInvalidToken,
  kPermissionDenied,
  // Refusals of an AuthOp.
  kRootUserMissing,
  kRootRoleMissing,
  kUserExists,
  kUserNotFound,
  kRoleExists,
  kRoleNotFound,
  kRoleNotGranted,
  kPermissionNotGranted,
  kInvalidAuthChange,
  kRulesTooLarge,
  kPrefixesChanged,  // a ReadLeaseOp was valid when it was proposed, and is not any more
  // Of a cluster that is attached to etcd.
  kAttached,  // the command does not fit the mode
  kLoading,
  kDiverged,
};

// --- Results. `kvs` are encoded mvccpb.KeyValue messages, each framed as field 2 (0x12, length) as
// RangeResponse.kvs wants it; a DeleteRangeResponse uses field 3 for prev_kvs (0x1a).
// `revision` is for the header that etcd gives each response inside a transaction; a nested
// TxnResult has none.
struct RangeResult {
  Revision revision = 0;
  std::string kvs;
  std::int64_t count = 0;
  bool more = false;
};
struct PutResult {
  Revision revision = 0;
  std::string prev_kv;  // an encoded KeyValue; empty if none or not asked for
};
struct DeleteResult {
  Revision revision = 0;
  std::int64_t deleted = 0;
  std::string prev_kvs;
};
struct CompactResult {};
struct AlarmResult {  // the alarm raised, even if it was up already, or cleared; kNone: neither
  NodeId member{};
  AlarmType type = AlarmType::kNone;
};
struct LeaseResult {  // of a grant; a revoked lease has neither
  std::int64_t id = 0;
  std::int64_t ttl = 0;
};
struct TxnResult;
using OpResult = std::variant<RangeResult, PutResult, DeleteResult, std::unique_ptr<TxnResult>>;
struct TxnResult {
  bool succeeded = false;
  std::vector<OpResult> responses;
};
struct CommandResult {
  Error error = Error::kNone;
  Revision revision = 0;  // for the response's header: the store's revision after the command
  bool dropped = false;   // it was done, but what it returned was too much to keep: no `value`
  std::variant<std::monostate, PutResult, DeleteResult, TxnResult, CompactResult, AlarmResult,
               LeaseResult>
      value;
};

}  // namespace coppice::mvcc
