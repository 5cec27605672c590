#include <cstdio>

#include "client/ctl/printer.h"

namespace coppice::ctl {
namespace {

Outcome WriteMessage(const google::protobuf::MessageLite& message) {
  const std::string bytes = message.SerializeAsString();
  std::fwrite(bytes.data(), 1, bytes.size(), stdout);
  return {};
}

// ProtobufPrinter writes each response in wire format, with nothing between responses.
class ProtobufPrinter final : public Printer {
 public:
  Outcome Put(const etcdserverpb::PutResponse& reply) override { return WriteMessage(reply); }
  Outcome Get(const etcdserverpb::RangeResponse& reply) override { return WriteMessage(reply); }
  Outcome Del(const etcdserverpb::DeleteRangeResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Txn(const etcdserverpb::TxnResponse& reply) override { return WriteMessage(reply); }
  Outcome Watch(const etcdserverpb::WatchResponse& reply) override {
    etcdserverpb::WatchResponse shown = reply;
    shown.clear_watch_id();  // etcdctl omits these fields.
    shown.clear_cancel_reason();
    return WriteMessage(shown);
  }
  Outcome LeaseGrant(const etcdserverpb::LeaseGrantResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome LeaseRevoke(std::int64_t, const etcdserverpb::LeaseRevokeResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome LeaseKeepAlive(const etcdserverpb::LeaseKeepAliveResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome LeaseTimeToLive(const etcdserverpb::LeaseTimeToLiveResponse& reply, bool) override {
    return WriteMessage(reply);
  }
  Outcome Leases(const etcdserverpb::LeaseLeasesResponse& reply) override {
    return WriteMessage(reply);
  }
  // The responses to member remove, update and promote have the same fields.
  Outcome Members(const etcdserverpb::MemberListResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome MemberAdded(const std::string&, const etcdserverpb::MemberAddResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Alarms(const etcdserverpb::AlarmResponse& reply) override { return WriteMessage(reply); }
  Outcome LeaderMoved(const std::string&, const etcdserverpb::MoveLeaderResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Downgrade(const std::string&, const etcdserverpb::DowngradeResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Cluster(const coppice::ClusterStatusResponse& reply, const ClusterFindings&) override {
    return WriteMessage(reply);
  }
  Outcome ReadLeases(const coppice::ReadLeaseListResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome AttachStatus(const coppice::AttachStatusResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome AuthChanged(const std::string&, const etcdserverpb::ResponseHeader& header) override {
    etcdserverpb::AuthUserAddResponse reply;  // Each of these responses is only a header.
    *reply.mutable_header() = header;
    return WriteMessage(reply);
  }
  Outcome AuthStatus(const etcdserverpb::AuthStatusResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome User(const std::string&, const etcdserverpb::AuthUserGetResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Users(const etcdserverpb::AuthUserListResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Role(const std::string&, const etcdserverpb::AuthRoleGetResponse& reply) override {
    return WriteMessage(reply);
  }
  Outcome Roles(const etcdserverpb::AuthRoleListResponse& reply) override {
    return WriteMessage(reply);
  }

  bool ShowsCount() const override { return true; }

 protected:
  Outcome Refuse() const override { return BadFeature("protobuf not supported as output format"); }
};

}  // namespace

std::unique_ptr<Printer> MakeProtobufPrinter() {
  return std::make_unique<ProtobufPrinter>();
}

}  // namespace coppice::ctl
