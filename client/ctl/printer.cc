#include "client/ctl/printer.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_join.h>
#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "client/ctl/text.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

std::string RoleName(coppice::Node::Role role) {
  if (!coppice::Node::Role_IsValid(role)) return "unknown";
  return absl::AsciiStrToLower(coppice::Node::Role_Name(role));
}

using Names = std::map<std::uint64_t, std::string>;

// Whose log the node tails, by name; by id if the node asked does not know it.
std::string UpstreamOf(const coppice::Node& node, const Names& names) {
  if (node.parent() == 0) return "-";
  const auto it = names.find(node.parent());
  return it == names.end() ? fmt::format("{:x}", node.parent()) : it->second;
}

bool HasZones(const coppice::ClusterStatusResponse& reply) {
  return std::any_of(reply.nodes().begin(), reply.nodes().end(),
                     [](const coppice::Node& node) { return !node.zone().empty(); });
}

// The server names only a few of a prefix's holders.
std::string HolderNames(const coppice::ReadLeasePrefix& prefix) {
  std::vector<std::string> names;
  for (const std::string& name : prefix.holder_names()) names.push_back(QuoteIfNeeded(name));
  if (names.empty()) return "-";
  std::sort(names.begin(), names.end());
  if (prefix.holders() > names.size()) names.emplace_back("...");
  return absl::StrJoin(names, ",");
}

class TablePrinter final : public Printer {
 public:
  TablePrinter() : Printer("table") {}

  Outcome Members(const etcdserverpb::MemberListResponse& reply) override {
    return Show(MemberHeads(), MemberRows(reply));
  }
  Outcome Statuses(const std::vector<EndpointStatus>& list) override {
    return Show(StatusHeads(), StatusRows(list));
  }
  Outcome Healths(const std::vector<EndpointHealth>& list) override {
    std::vector<Row> rows;
    rows.reserve(list.size());
    for (const auto& h : list) {
      rows.push_back({h.endpoint, h.healthy ? "true" : "false", GoDuration(h.took_nanos), h.error});
    }
    return Show({"endpoint", "health", "took", "error"}, rows);
  }
  Outcome Hashes(const std::vector<EndpointHash>& list) override {
    return Show({"endpoint", "hash", "hash revision"}, HashRows(list));
  }
  Outcome Snapshot(const SnapshotStatus& status) override {
    return Show(SnapshotHeads(), {SnapshotRow(status)});
  }
  Outcome Cluster(const coppice::ClusterStatusResponse& reply,
                  const ClusterFindings& findings) override {
    return Show(ClusterHeads(reply), ClusterRows(reply, findings));
  }
  Outcome ReadLeases(const coppice::ReadLeaseListResponse& reply) override {
    fmt::print("{}{}\n", BorderedTable(ReadLeaseHeads(), ReadLeaseRows(reply, /*hex=*/false)),
               ReadLeaseFooter(reply));
    return {};
  }

 private:
  static Outcome Show(const Row& heads, std::vector<Row> rows) {
    for (Row& row : rows) {
      for (std::string& cell : row) cell.erase(cell.find_last_not_of(' ') + 1);
    }
    fmt::print("{}", BorderedTable(heads, rows));
    return {};
  }
};

}  // namespace

const Row& MemberHeads() {
  static const Row kHeads = {"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"};
  return kHeads;
}

std::vector<Row> MemberRows(const etcdserverpb::MemberListResponse& reply) {
  std::vector<Row> rows;
  for (const auto& m : reply.members()) {
    rows.push_back({fmt::format("{:x}", m.id()), m.name().empty() ? "unstarted" : "started",
                    m.name(), absl::StrJoin(m.peerurls(), ","), absl::StrJoin(m.clienturls(), ","),
                    m.islearner() ? "true" : "false"});
  }
  return rows;
}

const Row& StatusHeads() {
  static const Row kHeads = process::SplitListValue(
      "endpoint,ID,version,storage version,db size,in use,percentage not in use,quota,is leader,"
      "is learner,raft term,raft index,raft applied index,errors,downgrade target version,"
      "downgrade enabled");
  return kHeads;
}

std::vector<Row> StatusRows(const std::vector<EndpointStatus>& list) {
  const auto size = [](std::int64_t bytes) {
    return HumanBytes(static_cast<std::uint64_t>(bytes));
  };
  std::vector<Row> rows;
  for (const auto& [endpoint, s] : list) {
    const std::int64_t unused_percent =
        s.dbsize() > 0 ? 100 - s.dbsizeinuse() * 100 / s.dbsize() : 0;
    rows.push_back({endpoint, fmt::format("{:x}", s.header().member_id()), s.version(),
                    s.storageversion(), size(s.dbsize()), size(s.dbsizeinuse()),
                    fmt::format("{}%", unused_percent), size(s.dbsizequota()),
                    s.leader() == s.header().member_id() ? "true" : "false",
                    s.islearner() ? "true" : "false", std::to_string(s.raftterm()),
                    std::to_string(s.raftindex()), std::to_string(s.raftappliedindex()),
                    absl::StrJoin(s.errors(), ", "), s.downgradeinfo().targetversion(),
                    s.downgradeinfo().enabled() ? "true" : "false"});
  }
  return rows;
}

std::vector<Row> HashRows(const std::vector<EndpointHash>& list) {
  std::vector<Row> rows;
  for (const auto& [endpoint, hash] : list) {
    rows.push_back({endpoint, std::to_string(hash.hash()), std::to_string(hash.hash_revision())});
  }
  return rows;
}

const Row& SnapshotHeads() {
  static const Row kHeads = {"hash", "revision", "total keys", "total size", "version"};
  return kHeads;
}

Row SnapshotRow(const SnapshotStatus& status) {
  return {fmt::format("{:x}", status.hash), std::to_string(status.revision),
          std::to_string(status.keys), HumanBytes(status.bytes), status.version};
}

Row ClusterHeads(const coppice::ClusterStatusResponse& reply) {
  Row heads = {"name", "role",      "ID",         "address", "term",    "revision",
               "lag",  "staleness", "requests/s", "health",  "upstream"};
  if (HasZones(reply)) heads.emplace_back("zone");
  return heads;
}

std::vector<Row> ClusterRows(const coppice::ClusterStatusResponse& reply,
                             const ClusterFindings& findings) {
  Names names;
  for (const auto& node : reply.nodes()) names[node.id()] = node.name();
  const bool zones = HasZones(reply);
  std::vector<Row> rows;
  for (const auto& node : reply.nodes()) {
    const char* const trouble = findings.unready.contains(node.id()) ? "unready" : "unreachable";
    const bool stores = node.role() != coppice::Node::PROXY;
    rows.push_back(
        {node.name(), node.is_leader() ? "leader" : RoleName(node.role()),
         fmt::format("{:x}", node.id()), absl::StrJoin(node.client_urls(), ","),
         stores ? std::to_string(node.term()) : "-", stores ? std::to_string(node.revision()) : "-",
         stores ? std::to_string(node.lag_entries()) : "-",
         !stores || node.staleness_us() < 0
             ? "-"
             : fmt::format("{:.1f}ms", static_cast<double>(node.staleness_us()) / 1000),
         node.requests_per_second() < 0 ? "-" : fmt::format("{:.0f}", node.requests_per_second()),
         node.healthy() ? "ok" : trouble, UpstreamOf(node, names)});
    if (zones) rows.back().push_back(node.zone().empty() ? "-" : node.zone());
  }
  return rows;
}

const Row& ReadLeaseHeads() {
  static const Row kHeads = {"prefix", "holders", "reads", "hit rate", "held by"};
  return kHeads;
}

std::vector<Row> ReadLeaseRows(const coppice::ReadLeaseListResponse& reply, bool hex) {
  std::vector<Row> rows;
  for (const coppice::ReadLeasePrefix& prefix : reply.prefixes()) {
    const std::uint64_t reads = prefix.local_reads() + prefix.fallback_reads();
    const auto local = static_cast<double>(prefix.local_reads());
    rows.push_back(
        {hex ? HexEscape(prefix.prefix()) : QuoteIfNeeded(prefix.prefix()),
         std::to_string(prefix.holders()), std::to_string(reads),
         reads == 0 ? "-" : fmt::format("{:.1f}%", 100 * local / static_cast<double>(reads)),
         HolderNames(prefix)});
  }
  return rows;
}

std::string ReadLeaseFooter(const coppice::ReadLeaseListResponse& reply) {
  return "Lease duration: " + MillisecondsText(reply.duration_ms());
}

std::unique_ptr<Printer> MakePrinter(const std::string& format, bool hex) {
  if (format == "simple") return MakeSimplePrinter(hex);
  if (format == "fields") return MakeFieldsPrinter(hex);
  if (format == "json") return MakeJsonPrinter(hex);
  if (format == "protobuf") return MakeProtobufPrinter();
  if (format == "table") return std::make_unique<TablePrinter>();
  return nullptr;
}

}  // namespace coppice::ctl
