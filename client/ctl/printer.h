#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "client/ctl/cluster_problems.h"
#include "client/ctl/exit.h"
#include "client/ctl/session.h"

namespace coppice::ctl {

struct EndpointStatus {
  std::string endpoint;
  etcdserverpb::StatusResponse status;
};
struct EndpointHealth {
  std::string endpoint;
  bool healthy = false;
  std::int64_t took_nanos = 0;
  std::string error;
};
struct EndpointHash {
  std::string endpoint;
  etcdserverpb::HashKVResponse hash;
};
// What `snapshot status` says of a file.
struct SnapshotStatus {
  std::uint32_t hash = 0;
  std::int64_t revision = 0;
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;
  std::string version;
};

// The members in the response to a membership change.
template <typename Reply>
etcdserverpb::MemberListResponse MembersAfter(const Reply& reply) {
  etcdserverpb::MemberListResponse after;
  *after.mutable_header() = reply.header();
  *after.mutable_members() = reply.members();
  return after;
}

// Writes replies on stdout as etcdctl's `--write-out` formats do. What a format does not have is
// refused as etcdctl refuses it.
class Printer {
 public:
  explicit Printer(const char* format) : format_(format) {}
  virtual ~Printer() = default;
  virtual Outcome Put(const etcdserverpb::PutResponse& reply) { return Encode(reply); }
  virtual Outcome Get(const etcdserverpb::RangeResponse& reply) { return Encode(reply); }
  virtual Outcome Del(const etcdserverpb::DeleteRangeResponse& reply) { return Encode(reply); }
  virtual Outcome Txn(const etcdserverpb::TxnResponse& reply) { return Encode(reply); }
  virtual Outcome Watch(const etcdserverpb::WatchResponse&) { return Refuse(); }
  virtual Outcome LeaseGrant(const etcdserverpb::LeaseGrantResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome LeaseRevoke(std::int64_t, const etcdserverpb::LeaseRevokeResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome LeaseKeepAlive(const etcdserverpb::LeaseKeepAliveResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome LeaseTimeToLive(const etcdserverpb::LeaseTimeToLiveResponse& reply,
                                  bool /*keys*/) {
    return Encode(reply);
  }
  virtual Outcome Leases(const etcdserverpb::LeaseLeasesResponse& reply) { return Encode(reply); }
  virtual Outcome Members(const etcdserverpb::MemberListResponse& reply) { return Encode(reply); }
  // `sentence` says what was done; `after` is who the members are now.
  virtual Outcome MemberChanged(const std::string& /*sentence*/,
                                const etcdserverpb::MemberListResponse& after) {
    return Members(after);
  }
  virtual Outcome MemberAdded(const std::string& sentence,
                              const etcdserverpb::MemberAddResponse& reply) {
    return MemberChanged(sentence, MembersAfter(reply));
  }
  virtual Outcome Alarms(const etcdserverpb::AlarmResponse& reply) { return Encode(reply); }
  virtual Outcome LeaderMoved(const std::string& /*sentence*/,
                              const etcdserverpb::MoveLeaderResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome Downgrade(const std::string& /*sentence*/,
                            const etcdserverpb::DowngradeResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome Statuses(const std::vector<EndpointStatus>&) { return Refuse(); }
  virtual Outcome Healths(const std::vector<EndpointHealth>&) { return Refuse(); }
  virtual Outcome Hashes(const std::vector<EndpointHash>&) { return Refuse(); }
  virtual Outcome Snapshot(const SnapshotStatus&) { return Refuse(); }
  virtual Outcome Cluster(const coppice::ClusterStatusResponse& reply, const ClusterFindings&) {
    return Encode(reply);
  }
  virtual Outcome ReadLeases(const coppice::ReadLeaseListResponse& reply) { return Encode(reply); }
  virtual Outcome AttachStatus(const coppice::AttachStatusResponse& reply) { return Encode(reply); }
  // `sentence` says what was done to a user or role.
  virtual Outcome AuthChanged(const std::string& /*sentence*/,
                              const etcdserverpb::ResponseHeader&) {
    return Refuse();
  }
  virtual Outcome AuthStatus(const etcdserverpb::AuthStatusResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome User(const std::string& /*name*/,
                       const etcdserverpb::AuthUserGetResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome Users(const etcdserverpb::AuthUserListResponse& reply) { return Encode(reply); }
  virtual Outcome Role(const std::string& /*name*/,
                       const etcdserverpb::AuthRoleGetResponse& reply) {
    return Encode(reply);
  }
  virtual Outcome Roles(const etcdserverpb::AuthRoleListResponse& reply) { return Encode(reply); }

  // Only the values of a get; false where the format cannot.
  virtual bool ValuesOnly() { return false; }
  // Whether a bare count can be shown.
  virtual bool ShowsCount() const { return false; }

 protected:
  // Prints a reply that the format has no method for. Only the protobuf format can.
  virtual Outcome Encode(const google::protobuf::MessageLite&) { return Refuse(); }

 private:
  Outcome Refuse() const { return BadFeature(format_ + " not supported as output format"); }

  const std::string format_;
};

// simple, fields, json, protobuf, table; null for any other name.
std::unique_ptr<Printer> MakePrinter(const std::string& format, bool hex);

std::unique_ptr<Printer> MakeSimplePrinter(bool hex);
std::unique_ptr<Printer> MakeFieldsPrinter(bool hex);
std::unique_ptr<Printer> MakeJsonPrinter(bool hex);
std::unique_ptr<Printer> MakeProtobufPrinter();

// The rows that simple and table share.
using Row = std::vector<std::string>;
const Row& MemberHeads();
std::vector<Row> MemberRows(const etcdserverpb::MemberListResponse& reply);
const Row& StatusHeads();
std::vector<Row> StatusRows(const std::vector<EndpointStatus>& list);
std::vector<Row> HashRows(const std::vector<EndpointHash>& list);
const Row& SnapshotHeads();
Row SnapshotRow(const SnapshotStatus& status);
// The last column is the zone, if any node has one.
Row ClusterHeads(const coppice::ClusterStatusResponse& reply);
std::vector<Row> ClusterRows(const coppice::ClusterStatusResponse& reply,
                             const ClusterFindings& findings = {});
const Row& ReadLeaseHeads();
// Prefixes and names are quoted where needed; `hex` shows the prefixes in hexadecimal.
std::vector<Row> ReadLeaseRows(const coppice::ReadLeaseListResponse& reply, bool hex);
// The line below the rows.
std::string ReadLeaseFooter(const coppice::ReadLeaseListResponse& reply);

}  // namespace coppice::ctl
