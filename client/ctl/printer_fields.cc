#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client/ctl/printer.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

template <typename Value>
void Field(std::string_view name, const Value& value) {
  fmt::print("\"{}\" : {}\n", name, value);
}

class FieldsPrinter final : public Printer {
 public:
  explicit FieldsPrinter(bool hex) : Printer("fields"), hex_(hex) {}

  Outcome Put(const etcdserverpb::PutResponse& reply) override {
    Header(reply.header());
    if (reply.has_prev_kv()) Kv("Prev", reply.prev_kv());
    return {};
  }
  Outcome Get(const etcdserverpb::RangeResponse& reply) override {
    Header(reply.header());
    for (const auto& kv : reply.kvs()) Kv("", kv);
    Field("More", reply.more());
    Field("Count", reply.count());
    return {};
  }
  Outcome Del(const etcdserverpb::DeleteRangeResponse& reply) override {
    Header(reply.header());
    Field("Deleted", reply.deleted());
    for (const auto& kv : reply.prev_kvs()) Kv("Prev", kv);
    return {};
  }
  Outcome Txn(const etcdserverpb::TxnResponse& reply) override {
    Header(reply.header());
    Field("Succeeded", reply.succeeded());
    for (const auto& op : reply.responses()) {
      if (op.has_response_range()) Get(op.response_range());
      if (op.has_response_put()) Put(op.response_put());
      if (op.has_response_delete_range()) Del(op.response_delete_range());
      if (op.has_response_txn()) Txn(op.response_txn());
    }
    return {};
  }
  Outcome Watch(const etcdserverpb::WatchResponse& reply) override {
    Header(reply.header());
    for (const auto& event : reply.events()) {
      Field("Type", event.type() == mvccpb::Event::PUT ? "PUT" : "DELETE");
      if (event.has_prev_kv()) Kv("Prev", event.prev_kv());
      Kv("", event.kv());
    }
    return {};
  }
  Outcome LeaseGrant(const etcdserverpb::LeaseGrantResponse& reply) override {
    return Lease(reply);
  }
  Outcome LeaseRevoke(std::int64_t, const etcdserverpb::LeaseRevokeResponse& reply) override {
    Header(reply.header());
    return {};
  }
  Outcome LeaseKeepAlive(const etcdserverpb::LeaseKeepAliveResponse& reply) override {
    return Lease(reply);
  }
  Outcome LeaseTimeToLive(const etcdserverpb::LeaseTimeToLiveResponse& reply, bool) override {
    Lease(reply);
    Field("GrantedTTL", reply.grantedttl());
    for (const auto& key : reply.keys()) Field("Key", Quote(key));
    return {};
  }
  Outcome Leases(const etcdserverpb::LeaseLeasesResponse& reply) override {
    Header(reply.header());
    for (const auto& lease : reply.leases()) LeaseId("ID", lease.id());
    return {};
  }
  Outcome Members(const etcdserverpb::MemberListResponse& reply) override {
    Header(reply.header());
    for (const auto& member : reply.members()) {
      MemberId("ID", member.id());
      Field("Name", Quote(member.name()));
      for (const auto& url : member.peerurls()) Field("PeerURL", Quote(url));
      for (const auto& url : member.clienturls()) Field("ClientURL", Quote(url));
      Field("IsLearner", member.islearner());
      fmt::print("\n");
    }
    return {};
  }
  Outcome Alarms(const etcdserverpb::AlarmResponse& reply) override {
    Header(reply.header());
    for (const auto& alarm : reply.alarms()) {
      MemberId("MemberID", alarm.memberid());
      Field("AlarmType", etcdserverpb::AlarmType_Name(alarm.alarm()));
      fmt::print("\n");
    }
    return {};
  }
  Outcome Statuses(const std::vector<EndpointStatus>& list) override {
    for (const auto& [endpoint, status] : list) {
      Header(status.header());
      Field("Version", Quote(status.version()));
      Field("StorageVersion", Quote(status.storageversion()));
      Field("DBSize", status.dbsize());
      Field("DBSizeInUse", status.dbsizeinuse());
      Field("DBSizeQuota", status.dbsizequota());
      Field("Leader", status.leader());
      Field("IsLearner", status.islearner());
      Field("RaftIndex", status.raftindex());
      Field("RaftTerm", status.raftterm());
      Field("RaftAppliedIndex", status.raftappliedindex());
      Field("Errors", fmt::format("[{}]", fmt::join(status.errors(), " ")));
      Field("Endpoint", Quote(endpoint));
      Field("DowngradeTargetVersion", Quote(status.downgradeinfo().targetversion()));
      Field("DowngradeEnabled", status.downgradeinfo().enabled());
      fmt::print("\n");
    }
    return {};
  }
  Outcome Healths(const std::vector<EndpointHealth>& list) override {
    for (const auto& h : list) {
      Field("Endpoint", Quote(h.endpoint));
      Field("Health", h.healthy);
      Field("Took", GoDuration(h.took_nanos));
      Field("Error", h.error);
      fmt::print("\n");
    }
    return {};
  }
  Outcome Hashes(const std::vector<EndpointHash>& list) override {
    for (const auto& h : list) {
      Header(h.hash.header());
      Field("Endpoint", Quote(h.endpoint));
      Field("Hash", h.hash.hash());
      Field("HashRevision", h.hash.hash_revision());
      fmt::print("\n");
    }
    return {};
  }
  Outcome Snapshot(const SnapshotStatus& status) override {
    Field("Hash", status.hash);
    Field("Revision", status.revision);
    Field("Keys", status.keys);
    Field("Size", status.bytes);
    Field("Version", Quote(status.version));
    return {};
  }
  Outcome AuthChanged(const std::string&, const etcdserverpb::ResponseHeader& header) override {
    Header(header);
    return {};
  }
  Outcome Role(const std::string&, const etcdserverpb::AuthRoleGetResponse& reply) override {
    Header(reply.header());
    for (const authpb::Permission& permission : reply.perm()) {
      // etcdctl prints two spaces before the type.
      Field("PermType", " " + authpb::Permission::Type_Name(permission.permtype()));
      Field("Key", Quote(permission.key()));
      Field("RangeEnd", Quote(permission.range_end()));
    }
    return {};
  }
  Outcome Roles(const etcdserverpb::AuthRoleListResponse& reply) override {
    Header(reply.header());
    fmt::print("\"Roles\" :");
    for (const std::string& role : reply.roles()) fmt::print(" {}", Quote(role));
    fmt::print("\n");
    return {};
  }

  bool ShowsCount() const override { return true; }

 private:
  template <typename Reply>
  Outcome Lease(const Reply& reply) const {
    Header(reply.header());
    LeaseId("ID", reply.id());
    Field("TTL", reply.ttl());
    return {};
  }
  void Header(const etcdserverpb::ResponseHeader& header) const {
    MemberId("ClusterID", header.cluster_id());
    MemberId("MemberID", header.member_id());
    if (header.revision() > 0) Field("Revision", header.revision());
    Field("RaftTerm", header.raft_term());
  }
  void Kv(std::string_view prefix, const mvccpb::KeyValue& kv) const {
    fmt::print(
        "\"{0}Key\" : {1}\n\"{0}CreateRevision\" : {2}\n\"{0}ModRevision\" : {3}\n"
        "\"{0}Version\" : {4}\n\"{0}Value\" : {5}\n\"{0}Lease\" : {6}\n",
        prefix, Quote(kv.key()), kv.create_revision(), kv.mod_revision(), kv.version(),
        Quote(kv.value()), LeaseText(kv.lease()));
  }
  void MemberId(std::string_view name, std::uint64_t id) const {
    Field(name, hex_ ? fmt::format("{:x}", id) : std::to_string(id));
  }
  void LeaseId(std::string_view name, std::int64_t id) const { Field(name, LeaseText(id)); }
  std::string LeaseText(std::int64_t id) const {
    return hex_ ? fmt::format("{:016x}", id) : std::to_string(id);
  }

  const bool hex_;
};

}  // namespace

std::unique_ptr<Printer> MakeFieldsPrinter(bool hex) {
  return std::make_unique<FieldsPrinter>(hex);
}

}  // namespace coppice::ctl
