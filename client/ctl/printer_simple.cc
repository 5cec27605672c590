#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdio>

#include "client/ctl/attach_text.h"
#include "client/ctl/printer.h"
#include "client/ctl/text.h"

namespace coppice::ctl {
namespace {

// Keys and values are bytes: written as they are, whatever they hold.
void Line(std::string_view text) {
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fputc('\n', stdout);
}

class SimplePrinter final : public Printer {
 public:
  explicit SimplePrinter(bool hex) : Printer("simple"), hex_(hex) {}

  Outcome Put(const etcdserverpb::PutResponse& reply) override {
    Line("OK");
    if (reply.has_prev_kv()) Kv(reply.prev_kv());
    return {};
  }
  Outcome Get(const etcdserverpb::RangeResponse& reply) override {
    for (const auto& kv : reply.kvs()) Kv(kv);
    return {};
  }
  Outcome Del(const etcdserverpb::DeleteRangeResponse& reply) override {
    Line(std::to_string(reply.deleted()));
    for (const auto& kv : reply.prev_kvs()) Kv(kv);
    return {};
  }
  Outcome Txn(const etcdserverpb::TxnResponse& reply) override {
    Line(reply.succeeded() ? "SUCCESS" : "FAILURE");
    for (const auto& op : reply.responses()) {
      Line("");
      if (op.has_response_range()) Get(op.response_range());
      if (op.has_response_put()) Put(op.response_put());
      if (op.has_response_delete_range()) Del(op.response_delete_range());
      if (op.has_response_txn()) Txn(op.response_txn());
    }
    return {};
  }
  Outcome Watch(const etcdserverpb::WatchResponse& reply) override {
    for (const auto& event : reply.events()) {
      Line(event.type() == mvccpb::Event::PUT ? "PUT" : "DELETE");
      if (event.has_prev_kv()) Kv(event.prev_kv());
      Kv(event.kv());
    }
    return {};
  }
  Outcome LeaseGrant(const etcdserverpb::LeaseGrantResponse& reply) override {
    fmt::print("lease {} granted with TTL({}s)\n", Id(reply.id()), reply.ttl());
    return {};
  }
  Outcome LeaseRevoke(std::int64_t id, const etcdserverpb::LeaseRevokeResponse&) override {
    fmt::print("lease {} revoked\n", Id(id));
    return {};
  }
  Outcome LeaseKeepAlive(const etcdserverpb::LeaseKeepAliveResponse& reply) override {
    fmt::print("lease {} keepalived with TTL({})\n", Id(reply.id()), reply.ttl());
    return {};
  }
  Outcome LeaseTimeToLive(const etcdserverpb::LeaseTimeToLiveResponse& reply, bool keys) override {
    if (reply.ttl() == -1 && reply.grantedttl() == 0) {
      fmt::print("lease {} already expired\n", Id(reply.id()));
      return {};
    }
    fmt::print("lease {} granted with TTL({}s), remaining({}s)", Id(reply.id()), reply.grantedttl(),
               reply.ttl());
    if (keys) fmt::print(", attached keys([{}])", fmt::join(reply.keys(), " "));
    Line("");
    return {};
  }
  Outcome Leases(const etcdserverpb::LeaseLeasesResponse& reply) override {
    fmt::print("found {} leases\n", reply.leases_size());
    for (const auto& lease : reply.leases()) Line(Id(lease.id()));
    return {};
  }
  Outcome Members(const etcdserverpb::MemberListResponse& reply) override {
    return Rows(MemberRows(reply));
  }
  Outcome MemberChanged(const std::string& sentence,
                        const etcdserverpb::MemberListResponse& /*after*/) override {
    Line(sentence);
    return {};
  }
  Outcome Alarms(const etcdserverpb::AlarmResponse& reply) override {
    for (const auto& alarm : reply.alarms()) {
      if (alarm.memberid() != 0) fmt::print("memberID:{} ", alarm.memberid());
      Line("alarm:" + etcdserverpb::AlarmType_Name(alarm.alarm()));
    }
    return {};
  }
  Outcome LeaderMoved(const std::string& sentence,
                      const etcdserverpb::MoveLeaderResponse&) override {
    Line(sentence);
    return {};
  }
  Outcome Downgrade(const std::string& sentence, const etcdserverpb::DowngradeResponse&) override {
    Line(sentence);
    return {};
  }
  Outcome Statuses(const std::vector<EndpointStatus>& list) override {
    return Rows(StatusRows(list));
  }
  Outcome Healths(const std::vector<EndpointHealth>& list) override {
    for (const auto& h : list) {
      if (h.healthy) {
        fmt::print("{} is healthy: successfully committed proposal: took = {}\n", h.endpoint,
                   GoDuration(h.took_nanos));
      } else {
        fmt::print(stderr, "{} is unhealthy: failed to commit proposal: {}\n", h.endpoint, h.error);
      }
    }
    return {};
  }
  Outcome Hashes(const std::vector<EndpointHash>& list) override { return Rows(HashRows(list)); }
  Outcome Snapshot(const SnapshotStatus& status) override { return Rows({SnapshotRow(status)}); }
  Outcome Cluster(const coppice::ClusterStatusResponse& reply,
                  const ClusterFindings& findings) override {
    fmt::print("{}", PlainTable(ClusterHeads(reply), ClusterRows(reply, findings)));
    return {};
  }
  Outcome ReadLeases(const coppice::ReadLeaseListResponse& reply) override {
    Line(PlainTable(ReadLeaseHeads(), ReadLeaseRows(reply, hex_)) + ReadLeaseFooter(reply));
    return {};
  }
  Outcome AttachStatus(const coppice::AttachStatusResponse& reply) override {
    fmt::print("{}", AttachStatusText(reply));
    return {};
  }
  Outcome AuthChanged(const std::string& sentence, const etcdserverpb::ResponseHeader&) override {
    Line(sentence);
    return {};
  }
  Outcome AuthStatus(const etcdserverpb::AuthStatusResponse& reply) override {
    fmt::print("Authentication Status: {}\nAuthRevision: {}\n", reply.enabled(),
               reply.authrevision());
    return {};
  }
  Outcome User(const std::string& name, const etcdserverpb::AuthUserGetResponse& reply) override {
    std::string roles = "Roles:";
    for (const std::string& role : reply.roles()) roles += " " + role;
    Line("User: " + name);
    Line(roles);
    return {};
  }
  Outcome Users(const etcdserverpb::AuthUserListResponse& reply) override {
    for (const std::string& user : reply.users()) Line(user);
    return {};
  }
  Outcome Role(const std::string& name, const etcdserverpb::AuthRoleGetResponse& reply) override {
    Line("Role " + name);
    for (const auto& [heading, type] : {std::pair("KV Read:", authpb::Permission::READ),
                                        std::pair("KV Write:", authpb::Permission::WRITE)}) {
      Line(heading);
      if (name == "root" && reply.perm().empty()) Line("\t[, <open ended>");
      for (const authpb::Permission& permission : reply.perm()) {
        if (permission.permtype() == type ||
            permission.permtype() == authpb::Permission::READWRITE) {
          Line("\t" + PermittedKeys(permission));
        }
      }
    }
    return {};
  }
  Outcome Roles(const etcdserverpb::AuthRoleListResponse& reply) override {
    for (const std::string& role : reply.roles()) Line(role);
    return {};
  }

  bool ValuesOnly() override { return values_only_ = true; }

 private:
  void Kv(const mvccpb::KeyValue& kv) const {
    if (!values_only_) Line(hex_ ? HexEscape(kv.key()) : kv.key());
    Line(hex_ ? HexEscape(kv.value()) : kv.value());
  }
  std::string PermittedKeys(const authpb::Permission& permission) const {
    const std::string& key = permission.key();
    const std::string& end = permission.range_end();
    const std::string shown = hex_ ? HexEscape(key) : key;
    if (end.empty()) return shown;
    const bool open = end == std::string(1, '\0');
    const std::string range = RangeText(shown, hex_ && !open ? HexEscape(end) : end);
    return !key.empty() && end == PrefixEnd(key) ? range + " (prefix " + shown + ")" : range;
  }
  static std::string Id(std::int64_t lease) {
    return fmt::format("{:016x}", static_cast<std::uint64_t>(lease));
  }
  static Outcome Rows(const std::vector<Row>& rows) {
    for (const Row& row : rows) Line(fmt::format("{}", fmt::join(row, ", ")));
    return {};
  }

  const bool hex_;
  bool values_only_ = false;
};

}  // namespace

std::unique_ptr<Printer> MakeSimplePrinter(bool hex) {
  return std::make_unique<SimplePrinter>(hex);
}

}  // namespace coppice::ctl
