#include "client/ctl/history/space_probe.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <limits>
#include <map>
#include <set>
#include <utility>

#include "client/ctl/server_metrics.h"
#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

constexpr std::int64_t kEtcdDefaultQuota = std::int64_t{2} << 30;
constexpr Micros kSpaceProbeTimeout = 5 * kSecond;
constexpr Micros kCoppiceSizeLag = 1200 * kMillisecond;  // Status caches the disk size for 1 s.
constexpr Micros kAttachedSizeLag = 3 * kSecond;         // The leader polls etcd every 2 s.

// 0 if the series is absent.
std::int64_t WholeMetric(const std::string& metrics, std::string_view name) {
  const double value = MetricValue(metrics, name);
  return value >= 0 ? static_cast<std::int64_t>(std::min(value, 1e18)) : -1;
}

struct MemberUrls {
  std::string name;
  std::vector<std::string> urls;
};

// By ID. Coppice's MemberList may have the URLs of proxies.
std::map<std::uint64_t, MemberUrls> ListMemberUrls(HistoryReader& reader) {
  std::map<std::uint64_t, MemberUrls> members;
  if (reader.is_coppice()) {
    const auto cluster = reader.client().Call<coppice::ClusterStatusResponse>(
        Kind::kRead, {}, Unary(&AdminStub::ClusterStatus));
    for (const coppice::Node& node : cluster.reply.nodes()) {
      if (node.role() != coppice::Node::VOTER) continue;
      members[node.id()] = {node.name(), {node.client_urls().begin(), node.client_urls().end()}};
    }
    return members;
  }
  const auto list = reader.client().Call<etcdserverpb::MemberListResponse>(
      Kind::kRead, {}, Unary(&ClusterStub::MemberList));
  for (const etcdserverpb::Member& one : list.reply.members()) {
    members[one.id()] = {one.name(), {one.clienturls().begin(), one.clienturls().end()}};
  }
  return members;
}

bool HasTlsScheme(const std::string& url) {
  return url.starts_with("https://") || url.starts_with("unixs://");
}

}  // namespace

SpaceProbe::SpaceProbe(const Context& context, const std::string& address, bool is_coppice,
                       std::int64_t quota_bytes)
    : options_(context.options),
      address_(address),
      is_coppice_(is_coppice),
      given_quota_(quota_bytes),
      client_(context.session.OptionsFor({address})) {
  options_.command_timeout = kSpaceProbeTimeout;
}

bool SpaceProbe::ReportsError(std::string_view text) const {
  return std::any_of(status_.errors().begin(), status_.errors().end(),
                     [&](const auto& error) { return error.find(text) != std::string::npos; });
}

std::string SpaceProbe::Scrape() const {
  return FetchMetrics(address_, options_).value_or(std::string());
}

bool SpaceProbe::Read(bool with_metrics) {
  auto result = client_.Call<etcdserverpb::StatusResponse>(
      Kind::kRead, {.in_session = false, .timeout = kSpaceProbeTimeout, .retry = false},
      Unary(&MaintenanceStub::Status));
  readings_.clear();
  if (Mentions(result.status, "permission denied")) {  // Some etcd releases require root.
    if (!with_metrics) return true;
    const std::string metrics = Scrape();
    const std::int64_t size = WholeMetric(metrics, "etcd_mvcc_db_total_size_in_bytes");
    if (size <= 0) return false;
    AddEtcdReading({.size = size,
                    .in_use = WholeMetric(metrics, "etcd_mvcc_db_total_size_in_use_in_bytes"),
                    .applied = WholeMetric(metrics, "etcd_debugging_mvcc_current_revision"),
                    .lag = kSecond});
    return true;
  }
  if (!result.ok()) return false;
  status_ = std::move(result.reply);
  SpaceReading reading{.limit = status_.dbsizequota(),
                       .size = status_.dbsize(),
                       .in_use = status_.dbsizeinuse(),
                       .applied = header().revision()};
  if (!is_coppice_) {
    AddEtcdReading(reading);
    return true;
  }
  reading.kind = SpaceKind::kCoppiceQuota;
  reading.lag = kCoppiceSizeLag;
  if (given_quota_ > 0) reading.limit = std::min(reading.limit, given_quota_);
  if (reading.limit > 0) readings_.push_back(reading);
  if (with_metrics && (had_metrics_ || gap_.empty())) ReadCoppiceMetrics();
  return true;
}

// Status has no quota before etcd 3.6, nor the default one before 3.6.6.
void SpaceProbe::AddEtcdReading(SpaceReading reading) {
  if (reading.limit == 0 && etcd_quota_ == 0) {
    if (!is_coppice_) etcd_quota_ = WholeMetric(Scrape(), "etcd_server_quota_backend_bytes");
    if (etcd_quota_ == 0) etcd_quota_ = given_quota_;
    if (etcd_quota_ == 0) {
      const bool plausible = reading.size < kEtcdDefaultQuota;
      etcd_quota_ = plausible ? kEtcdDefaultQuota : -1;
      gap_ = fmt::format("does not report etcd's quota, so {}; set --quota-backend-bytes",
                         plausible ? "the default of 2 GiB is assumed" : "it is not checked");
    }
  }
  if (reading.limit == 0) reading.limit = etcd_quota_;
  if (reading.limit < 0) reading.limit = std::numeric_limits<std::int64_t>::max();
  if (given_quota_ > 0) reading.limit = std::min(reading.limit, given_quota_);
  readings_.push_back(reading);
}

void SpaceProbe::ReadCoppiceMetrics() {
  const std::string metrics = Scrape();
  const std::int64_t needed = WholeMetric(metrics, "coppice_memory_needed_bytes");
  const std::int64_t limit = WholeMetric(metrics, "coppice_memory_limit_bytes");
  if (needed > 0 && limit > 0) {
    had_metrics_ = true;
    readings_.push_back({SpaceKind::kCoppiceMemory, limit, needed, needed, header().revision(), 0});
  } else if (!had_metrics_) {
    gap_ = "serves no voter's /metrics, so memory and an attached etcd are not checked";
  }
  if (const std::int64_t size = WholeMetric(metrics, "coppice_attach_etcd_size_bytes"); size > 0) {
    // Its free pages are unknown, so no plan is refused in advance.
    AddEtcdReading({.limit = WholeMetric(metrics, "coppice_attach_etcd_quota_bytes"),
                    .size = size,
                    .applied = header().revision(),
                    .lag = kAttachedSizeLag});
  }
}

SpaceProbes ProbeMembers(const Context& context, HistoryReader& reader, std::int64_t quota_bytes) {
  const std::vector<std::string>& endpoints = context.session.endpoints();
  const bool tls = context.options.tls.always || std::ranges::any_of(endpoints, HasTlsScheme);
  SpaceProbes probes;
  std::set<std::uint64_t> found;
  // An advertised URL, such as localhost's, may lead to another server from here.
  const auto add = [&](const std::string& address, std::uint64_t wanted) {
    auto probe = std::make_unique<SpaceProbe>(context, address, reader.is_coppice(), quota_bytes);
    if (!probe->Read(true)) return false;
    const std::uint64_t id = probe->header().member_id();
    if (id != 0 && wanted != 0 && id != wanted) return false;
    if (id != 0 && !found.insert(id).second) return true;
    if (!probe->gap().empty()) {
      fmt::print(stderr, "Warning: {} {}\n", Printable(address), probe->gap());
    }
    probes.push_back(std::move(probe));
    return true;
  };
  // etcd's endpoints are members. Coppice's may be proxies or learners, which know less.
  if (!reader.is_coppice()) {
    for (const std::string& endpoint : endpoints) add(endpoint, 0);
  }
  const std::map<std::uint64_t, MemberUrls> members = ListMemberUrls(reader);
  if (members.empty()) fmt::print(stderr, "Warning: cannot list the members to check their size\n");
  std::vector<std::uint64_t> missing;
  for (const auto& member : members) {
    // The credentials must not leave TLS for an address that the user did not name.
    const auto answers = [&](const std::string& url) {
      return (!tls || HasTlsScheme(url)) && add(url, member.first);
    };
    if (!found.contains(member.first) && std::ranges::none_of(member.second.urls, answers)) {
      missing.push_back(member.first);
    }
  }
  if (reader.is_coppice() && (members.empty() || !missing.empty())) {
    for (const std::string& endpoint : endpoints) add(endpoint, 0);
  }
  for (const std::uint64_t id : missing) {
    if (found.contains(id)) continue;
    fmt::print(stderr,
               "Warning: cannot read the size of member \"{}\"; if it is running, add its address "
               "to --endpoints\n",
               Printable(members.at(id).name));
  }
  return probes;
}

}  // namespace coppice::ctl
