#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "absl/strings/str_replace.h"
#include "client/ctl/attach_text.h"
#include "client/ctl/json_stream.h"
#include "client/ctl/printer.h"
#include "client/ctl/text.h"

// Go's JSON of etcd's messages: fields in the order of their numbers, absent when zero, bytes in
// base64.

namespace coppice::ctl {
namespace {

using Json = nlohmann::ordered_json;

template <typename Number>
void Set(Json& out, const char* name, Number value) {
  if (value != Number()) out[name] = value;
}
void SetBytes(Json& out, const char* name, const std::string& bytes) {
  if (!bytes.empty()) out[name] = Base64(bytes);
}
void SetText(Json& out, const char* name, const std::string& text) {
  if (!text.empty()) out[name] = text;
}
template <typename Strings>
void SetTexts(Json& out, const char* name, const Strings& texts) {
  for (const auto& text : texts) out[name].push_back(text);
}

Json ToJson(const etcdserverpb::ResponseHeader& header) {
  Json out = Json::object();
  Set(out, "cluster_id", header.cluster_id());
  Set(out, "member_id", header.member_id());
  Set(out, "revision", header.revision());
  Set(out, "raft_term", header.raft_term());
  return out;
}

template <typename Reply>
Json WithHeader(const Reply& reply) {
  Json out = Json::object();
  if (reply.has_header()) out["header"] = ToJson(reply.header());
  return out;
}

// Go's client has types of its own for leases: the header's fields stand beside the others.
template <typename Reply>
Json LeaseJson(const Reply& reply) {
  Json out = ToJson(reply.header());
  out["ID"] = reply.id();
  out["TTL"] = reply.ttl();
  return out;
}

Json MemberJson(const etcdserverpb::Member& member, bool hex) {
  Json out = Json::object();
  Set(out, "ID", member.id());
  if (hex) out["ID"] = fmt::format("{:x}", member.id());
  SetText(out, "name", member.name());
  SetTexts(out, "peerURLs", member.peerurls());
  SetTexts(out, "clientURLs", member.clienturls());
  Set(out, "isLearner", member.islearner());
  return out;
}

// With `hex`, IDs are strings, which also keeps them exact where JSON numbers are doubles.
template <typename Reply>
Json MembersJson(const Reply& reply, bool hex) {
  Json out = WithHeader(reply);
  if (hex) {
    out["header"]["cluster_id"] = fmt::format("{:x}", reply.header().cluster_id());
    out["header"]["member_id"] = fmt::format("{:x}", reply.header().member_id());
  }
  if constexpr (std::is_same_v<Reply, etcdserverpb::MemberAddResponse>) {
    out["member"] = MemberJson(reply.member(), hex);
  }
  for (const auto& member : reply.members()) out["members"].push_back(MemberJson(member, hex));
  return out;
}

Json ToJson(const etcdserverpb::StatusResponse& reply) {
  Json out = WithHeader(reply);
  SetText(out, "version", reply.version());
  Set(out, "dbSize", reply.dbsize());
  Set(out, "leader", reply.leader());
  Set(out, "raftIndex", reply.raftindex());
  Set(out, "raftTerm", reply.raftterm());
  Set(out, "raftAppliedIndex", reply.raftappliedindex());
  SetTexts(out, "errors", reply.errors());
  Set(out, "dbSizeInUse", reply.dbsizeinuse());
  Set(out, "isLearner", reply.islearner());
  SetText(out, "storageVersion", reply.storageversion());
  Set(out, "dbSizeQuota", reply.dbsizequota());
  if (reply.has_downgradeinfo()) {
    Json& info = out["downgradeInfo"] = Json::object();
    Set(info, "enabled", reply.downgradeinfo().enabled());
    SetText(info, "targetVersion", reply.downgradeinfo().targetversion());
  }
  return out;
}

Json ToJson(const coppice::Node& node) {
  Json urls = Json::array();
  for (const auto& url : node.client_urls()) urls.push_back(url);
  return {{"name", node.name()},
          {"id", node.id()},
          {"role", coppice::Node::Role_Name(node.role())},
          {"is_leader", node.is_leader()},
          {"client_urls", urls},
          {"term", node.term()},
          {"revision", node.revision()},
          {"applied_index", node.applied_index()},
          {"lag_entries", node.lag_entries()},
          {"staleness_us", node.staleness_us()},
          {"requests_per_second", node.requests_per_second()},
          {"healthy", node.healthy()},
          {"parent", node.parent()},
          {"version", node.version()},
          {"zone", node.zone()}};
}

Json ToJson(const coppice::ReadLeasePrefix& prefix) {
  Json names = Json::array();
  for (const std::string& name : prefix.holder_names()) names.push_back(name);
  return {{"prefix", Base64(prefix.prefix())},
          {"holders", prefix.holders()},
          {"holder_names", names},
          {"local_reads", prefix.local_reads()},
          {"fallback_reads", prefix.fallback_reads()}};
}

Json ToJson(const coppice::AttachStatusResponse& reply) {
  Json uses = Json::array();
  for (const coppice::EtcdMemberUse& use : reply.direct_use()) {
    uses.push_back({{"endpoint", use.endpoint()},
                    {"error", use.error()},
                    {"watchers", use.watchers()},
                    {"requests", use.requests()}});
  }
  return {{"mode", AttachModeName(reply)},
          {"endpoint", reply.endpoint()},
          {"etcd_version", reply.etcd_version()},
          {"etcd_cluster_id", reply.etcd_cluster_id()},
          {"etcd_revision", reply.etcd_revision()},
          {"revision", reply.revision()},
          {"lag_us", reply.lag_us()},
          {"verified_revision", reply.verified_revision()},
          {"verified_hash", reply.verified_hash()},
          {"problem", reply.problem()},
          {"activity", reply.activity()},
          {"cutover_running", reply.cutover_running()},
          {"cutover_error", reply.cutover_error()},
          {"cutover_pause_us", reply.cutover_pause_us()},
          {"direct_use", uses},
          {"etcd_members", reply.etcd_members()}};
}

std::string JsonText(const Json& json) {
  const std::string text = json.dump(-1, ' ', false, Json::error_handler_t::replace);
  // Go also escapes these characters, which can occur only inside strings.
  return absl::StrReplaceAll(text, {{"<", "\\u003c"},
                                    {">", "\\u003e"},
                                    {"&", "\\u0026"},
                                    {"\u2028", "\\u2028"},
                                    {"\u2029", "\\u2029"}});
}

Outcome Show(const Json& json) {
  fmt::print("{}\n", JsonText(json));
  return {};
}

// Replies that list keys or leases are streamed. Each StreamFields adds the members of an object.

void StreamFields(JsonStream& out, const Json& object) {
  for (const auto& [name, value] : object.items()) out.Add(name, JsonText(value));
}

template <typename Message>
void StreamObject(JsonStream& out, std::string_view name, const Message& message);

template <typename Messages>
void StreamArray(JsonStream& out, std::string_view name, const Messages& messages) {
  out.Open(name, "[");
  for (const auto& message : messages) StreamObject(out, "", message);
  out.Close(']');
}

void StreamFields(JsonStream& out, const mvccpb::KeyValue& kv) {
  if (!kv.key().empty()) out.AddBase64("key", kv.key());
  if (kv.create_revision() != 0) out.AddNumber("create_revision", kv.create_revision());
  if (kv.mod_revision() != 0) out.AddNumber("mod_revision", kv.mod_revision());
  if (kv.version() != 0) out.AddNumber("version", kv.version());
  if (!kv.value().empty()) out.AddBase64("value", kv.value());
  if (kv.lease() != 0) out.AddNumber("lease", kv.lease());
}

void StreamFields(JsonStream& out, const etcdserverpb::PutResponse& reply) {
  StreamFields(out, WithHeader(reply));
  if (reply.has_prev_kv()) StreamObject(out, "prev_kv", reply.prev_kv());
}

void StreamFields(JsonStream& out, const etcdserverpb::RangeResponse& reply) {
  StreamFields(out, WithHeader(reply));
  if (!reply.kvs().empty()) StreamArray(out, "kvs", reply.kvs());
  if (reply.more()) out.Add("more", "true");
  if (reply.count() != 0) out.AddNumber("count", reply.count());
}

void StreamFields(JsonStream& out, const etcdserverpb::DeleteRangeResponse& reply) {
  StreamFields(out, WithHeader(reply));
  if (reply.deleted() != 0) out.AddNumber("deleted", reply.deleted());
  if (!reply.prev_kvs().empty()) StreamArray(out, "prev_kvs", reply.prev_kvs());
}

void StreamFields(JsonStream& out, const etcdserverpb::ResponseOp& op) {
  out.Open("Response", "{");
  if (op.has_response_range()) StreamObject(out, "response_range", op.response_range());
  if (op.has_response_put()) StreamObject(out, "response_put", op.response_put());
  if (op.has_response_delete_range()) {
    StreamObject(out, "response_delete_range", op.response_delete_range());
  }
  if (op.has_response_txn()) StreamObject(out, "response_txn", op.response_txn());
  out.Close('}');
}

void StreamFields(JsonStream& out, const etcdserverpb::TxnResponse& reply) {
  StreamFields(out, WithHeader(reply));
  if (reply.succeeded()) out.Add("succeeded", "true");
  if (!reply.responses().empty()) StreamArray(out, "responses", reply.responses());
}

void StreamFields(JsonStream& out, const mvccpb::Event& event) {
  if (event.type() != 0) out.AddNumber("type", event.type());
  if (event.has_kv()) StreamObject(out, "kv", event.kv());
  if (event.has_prev_kv()) StreamObject(out, "prev_kv", event.prev_kv());
}

void StreamFields(JsonStream& out, const etcdserverpb::WatchResponse& reply) {
  out.Add("Header", JsonText(ToJson(reply.header())));
  if (reply.events().empty()) {
    out.Add("Events", "null");
  } else {
    StreamArray(out, "Events", reply.events());
  }
  out.AddNumber("CompactRevision", reply.compact_revision());
  out.Add("Canceled", reply.canceled() ? "true" : "false");
  out.Add("Created", reply.created() ? "true" : "false");
  out.Add("CancelReason", JsonText(reply.cancel_reason()));
}

void StreamFields(JsonStream& out, const etcdserverpb::LeaseTimeToLiveResponse& reply) {
  StreamFields(out, ToJson(reply.header()));
  out.AddNumber("id", reply.id());
  out.AddNumber("ttl", reply.ttl());
  out.AddNumber("granted-ttl", reply.grantedttl());
  if (reply.keys().empty()) return out.Add("keys", "null");
  out.Open("keys", "[");
  for (const std::string& key : reply.keys()) out.AddBase64("", key);
  out.Close(']');
}

void StreamFields(JsonStream& out, const etcdserverpb::LeaseStatus& lease) {
  out.AddNumber("id", lease.id());
}

void StreamFields(JsonStream& out, const etcdserverpb::LeaseLeasesResponse& reply) {
  StreamFields(out, ToJson(reply.header()));
  StreamArray(out, "leases", reply.leases());
}

template <typename Message>
void StreamObject(JsonStream& out, std::string_view name, const Message& message) {
  out.Open(name, "{");
  StreamFields(out, message);
  out.Close('}');
}

template <typename Reply>
Outcome Stream(const Reply& reply) {
  JsonStream out;
  StreamObject(out, "", reply);
  out.Finish();
  return {};
}

class JsonPrinter final : public Printer {
 public:
  explicit JsonPrinter(bool hex) : Printer("json"), hex_(hex) {}

  Outcome Put(const etcdserverpb::PutResponse& reply) override { return Stream(reply); }
  Outcome Get(const etcdserverpb::RangeResponse& reply) override { return Stream(reply); }
  Outcome Del(const etcdserverpb::DeleteRangeResponse& reply) override { return Stream(reply); }
  Outcome Txn(const etcdserverpb::TxnResponse& reply) override { return Stream(reply); }
  Outcome Watch(const etcdserverpb::WatchResponse& reply) override { return Stream(reply); }
  Outcome LeaseGrant(const etcdserverpb::LeaseGrantResponse& reply) override {
    Json out = LeaseJson(reply);
    out["Error"] = reply.error();
    return Show(out);
  }
  Outcome LeaseRevoke(std::int64_t, const etcdserverpb::LeaseRevokeResponse& reply) override {
    return Show(WithHeader(reply));
  }
  Outcome LeaseKeepAlive(const etcdserverpb::LeaseKeepAliveResponse& reply) override {
    return Show(LeaseJson(reply));
  }
  Outcome LeaseTimeToLive(const etcdserverpb::LeaseTimeToLiveResponse& reply, bool) override {
    return Stream(reply);
  }
  Outcome Leases(const etcdserverpb::LeaseLeasesResponse& reply) override { return Stream(reply); }
  Outcome Members(const etcdserverpb::MemberListResponse& reply) override {
    return Show(MembersJson(reply, hex_));
  }
  Outcome MemberAdded(const std::string&, const etcdserverpb::MemberAddResponse& reply) override {
    return Show(MembersJson(reply, hex_));
  }
  Outcome Alarms(const etcdserverpb::AlarmResponse& reply) override {
    Json out = WithHeader(reply);
    for (const auto& alarm : reply.alarms()) {
      Json one = Json::object();
      Set(one, "memberID", alarm.memberid());
      Set(one, "alarm", static_cast<int>(alarm.alarm()));
      out["alarms"].push_back(one);
    }
    return Show(out);
  }
  Outcome LeaderMoved(const std::string&, const etcdserverpb::MoveLeaderResponse& reply) override {
    return Show(WithHeader(reply));
  }
  Outcome Downgrade(const std::string&, const etcdserverpb::DowngradeResponse& reply) override {
    Json out = WithHeader(reply);
    SetText(out, "version", reply.version());
    return Show(out);
  }
  Outcome Statuses(const std::vector<EndpointStatus>& list) override {
    Json out;  // null if the list is empty
    for (const auto& s : list) {
      out.push_back({{"Endpoint", s.endpoint}, {"Status", ToJson(s.status)}});
    }
    return Show(out);
  }
  Outcome Healths(const std::vector<EndpointHealth>& list) override {
    Json out = Json::array();
    for (const auto& h : list) {
      Json one = {
          {"endpoint", h.endpoint}, {"health", h.healthy}, {"took", GoDuration(h.took_nanos)}};
      SetText(one, "error", h.error);
      out.push_back(one);
    }
    return Show(out);
  }
  Outcome Hashes(const std::vector<EndpointHash>& list) override {
    Json out;
    for (const auto& h : list) {
      Json hash = WithHeader(h.hash);
      Set(hash, "hash", h.hash.hash());
      Set(hash, "compact_revision", h.hash.compact_revision());
      Set(hash, "hash_revision", h.hash.hash_revision());
      out.push_back({{"Endpoint", h.endpoint}, {"HashKV", hash}});
    }
    return Show(out);
  }
  Outcome Snapshot(const SnapshotStatus& status) override {
    return Show(Json{{"hash", status.hash},
                     {"revision", status.revision},
                     {"totalKey", status.keys},
                     {"totalSize", status.bytes},
                     {"version", status.version}});
  }
  Outcome Cluster(const coppice::ClusterStatusResponse& reply,
                  const ClusterFindings& findings) override {
    Json nodes = Json::array();
    for (const auto& node : reply.nodes()) {
      nodes.push_back(ToJson(node));
      if (findings.unready.contains(node.id()))
        nodes.back()["unready"] = findings.unready.at(node.id());
    }
    Json utilization = Json::object();
    for (const auto& use : findings.utilization) utilization[use.resource] = use.ratio;
    return Show(
        {{"cluster_id", reply.cluster_id()},
         {"nodes", nodes},
         {"cluster_version", reply.cluster_version()},
         {"storage_version", reply.storage_version()},
         {"problems", std::vector<std::string>(reply.problems().begin(), reply.problems().end())},
         {"utilization", utilization},
         {"limited_by", findings.limited_by},
         {"verdict", findings.verdict}});
  }
  Outcome ReadLeases(const coppice::ReadLeaseListResponse& reply) override {
    Json prefixes = Json::array();
    for (const auto& prefix : reply.prefixes()) prefixes.push_back(ToJson(prefix));
    return Show({{"duration_ms", reply.duration_ms()}, {"prefixes", prefixes}});
  }
  Outcome AttachStatus(const coppice::AttachStatusResponse& reply) override {
    return Show(ToJson(reply));
  }
  Outcome AuthChanged(const std::string&, const etcdserverpb::ResponseHeader& header) override {
    return Show(Json{{"header", ToJson(header)}});
  }
  Outcome AuthStatus(const etcdserverpb::AuthStatusResponse& reply) override {
    Json out = WithHeader(reply);
    Set(out, "enabled", reply.enabled());
    Set(out, "authRevision", reply.authrevision());
    return Show(out);
  }
  Outcome User(const std::string&, const etcdserverpb::AuthUserGetResponse& reply) override {
    Json out = WithHeader(reply);
    SetTexts(out, "roles", reply.roles());
    return Show(out);
  }
  Outcome Users(const etcdserverpb::AuthUserListResponse& reply) override {
    Json out = WithHeader(reply);
    SetTexts(out, "users", reply.users());
    return Show(out);
  }
  Outcome Role(const std::string&, const etcdserverpb::AuthRoleGetResponse& reply) override {
    Json out = WithHeader(reply);
    for (const authpb::Permission& permission : reply.perm()) {
      Json one = Json::object();
      Set(one, "permType", static_cast<int>(permission.permtype()));
      SetBytes(one, "key", permission.key());
      SetBytes(one, "range_end", permission.range_end());
      out["perm"].push_back(one);
    }
    return Show(out);
  }
  Outcome Roles(const etcdserverpb::AuthRoleListResponse& reply) override {
    Json out = WithHeader(reply);
    SetTexts(out, "roles", reply.roles());
    return Show(out);
  }

  bool ShowsCount() const override { return true; }

 private:
  const bool hex_;
};

}  // namespace

std::unique_ptr<Printer> MakeJsonPrinter(bool hex) {
  return std::make_unique<JsonPrinter>(hex);
}

}  // namespace coppice::ctl
