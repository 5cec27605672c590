#include "common/replica/registry/registration.h"

#include <algorithm>

#include "common/migration/url_fragments.h"
#include "control.pb.h"

namespace coppice::replica {
namespace {

// More than a registration within the limits takes. It bounds what the parser allocates.
constexpr std::size_t kRegistrationBytesMax = 600U << 10;

}  // namespace

bool HasOnlyLocalUrls(const Registration& node) {
  const auto is_local = [](std::string_view url) {
    return url.starts_with("unix") || url.find("//localhost:") != url.npos ||
           url.find("//127.") != url.npos || url.find("//[::1]:") != url.npos;
  };
  const auto& urls = node.peer_urls.empty() ? node.client_urls : node.peer_urls;
  const auto has_local_url = [&](const NamespaceUrl& each) { return is_local(each.url); };
  return std::all_of(urls.begin(), urls.end(), is_local) &&
         (!node.peer_urls.empty() || std::ranges::all_of(node.namespace_urls, has_local_url));
}

bool IsZoneName(std::string_view name) {
  const auto allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '_' || c == '.';
  };
  return !name.empty() && name.size() <= kZoneNameMax &&
         std::all_of(name.begin(), name.end(), allowed);
}

void SeparateNamespaces(Registration& r) {
  for (std::size_t i = 0; i < std::min(r.client_urls.size(), r.read_defaults.size());) {
    if (!r.read_defaults[i].has_namespace()) {
      ++i;
      continue;
    }
    if (r.namespace_urls.size() < kRegistrationNamespaceUrlsMax &&
        r.client_urls[i].size() <= kRegistrationUrlBytesMax) {
      r.namespace_urls.push_back({r.read_defaults[i].namespace_kind, r.client_urls[i]});
    }
    r.client_urls.erase(r.client_urls.begin() + static_cast<std::ptrdiff_t>(i));
    r.read_defaults.erase(r.read_defaults.begin() + static_cast<std::ptrdiff_t>(i));
  }
}

void RenewBundle::SetSenderVersion(NodeId sender, MinorVersion version, bool unverified) {
  for (const Registration& join : joins) {
    if (join.id == sender) renewals.push_back({sender, join.boot});
  }
  for (Renewal& renewal : renewals) {
    if (renewal.id != sender) continue;
    renewal.version = version;
    renewal.unverified = unverified;
  }
}

std::string CheckRegistration(const Registration& r) {
  if (r.id == NodeId(0)) return "registration without a node id";
  if (r.name.empty() || r.name.size() > kRegistrationNameMax) {
    return "a node's name has 1 to 256 bytes";
  }
  if (r.role < NodeRole::kVoter || r.role > NodeRole::kProxy) return "an unknown role";
  for (const auto* urls : {&r.client_urls, &r.peer_urls}) {
    if (urls->size() > kRegistrationUrlsMax) return "more than 16 addresses of a kind";
    for (const std::string& url : *urls) {
      if (url.empty() || url.size() > kRegistrationUrlBytesMax) return "an address is too long";
    }
  }
  if (!r.zone.empty() && !IsZoneName(r.zone)) return "an invalid zone name";
  for (const NamespaceUrl& each : r.namespace_urls) {
    if (each.url.size() > kRegistrationUrlBytesMax) return "an address is too long";
  }
  if (r.metrics_url.size() + r.url_fragments.size() > kRegistrationUrlBytesMax) {
    return "the metrics address is too long";
  }
  if (r.ttl < kRegistrationTtlMin || r.ttl > kRegistrationTtlMax) {
    return "a registration's TTL is 1 s to 600 s";
  }
  return {};
}

void PutRegistration(std::string& out, const Registration& r) {
  control::Registration m;
  m.set_id(r.id.value());
  m.set_name(r.name);
  m.set_role(static_cast<std::uint32_t>(r.role));
  for (const std::string& url : r.client_urls) m.add_client_urls(url);
  for (const std::string& url : r.peer_urls) m.add_peer_urls(url);
  m.set_metrics_url(r.metrics_url + r.url_fragments);
  m.set_fragment_bytes(static_cast<std::uint32_t>(r.url_fragments.size()));
  m.set_parent(r.parent.value());
  m.set_boot(r.boot);
  m.set_ttl(r.ttl);
  m.set_zone(r.zone);
  for (const ListenerDefault& each : r.read_defaults) {
    control::Registration::ReadDefault& added = *m.add_read_defaults();
    added.set_mode(static_cast<std::uint32_t>(each.mode));
    if (each.max_staleness) added.set_max_staleness(*each.max_staleness);
    added.set_scope(each.scope);
  }
  for (const NamespaceUrl& each : r.namespace_urls) {
    control::Registration::NamespaceUrl& added = *m.add_namespace_urls();
    added.set_kind(each.kind);
    added.set_url(each.url);
  }
  m.AppendToString(&out);
}

bool ReadRegistration(std::string_view bytes, Registration& out) {
  out = {};
  control::Registration m;
  if (bytes.size() > kRegistrationBytesMax ||
      !m.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || m.role() < 1 ||
      m.role() > 3 || m.fragment_bytes() > m.metrics_url().size() ||
      std::max({m.client_urls_size(), m.peer_urls_size(), m.read_defaults_size()}) >
          int{kRegistrationUrlsMax} ||
      m.namespace_urls_size() > int{kRegistrationNamespaceUrlsMax}) {
    return false;
  }
  out = {.id = NodeId(m.id()),
         .name = m.name(),
         .role = static_cast<NodeRole>(m.role()),
         .client_urls = {m.client_urls().begin(), m.client_urls().end()},
         .peer_urls = {m.peer_urls().begin(), m.peer_urls().end()},
         .metrics_url = m.metrics_url(),
         .parent = NodeId(m.parent()),
         .boot = m.boot(),
         .ttl = m.ttl(),
         .zone = m.zone()};
  for (const auto& each : m.read_defaults()) {
    if (each.mode() >= kReadModes.size()) return false;
    ListenerDefault& added = out.read_defaults.emplace_back();
    added.mode = static_cast<ReadMode>(each.mode());
    if (each.has_max_staleness()) added.max_staleness = each.max_staleness();
    added.scope = each.scope();
  }
  for (const auto& each : m.namespace_urls())
    out.namespace_urls.push_back({each.kind(), each.url()});
  if (out.zone.empty() && out.read_defaults.empty() && out.namespace_urls.empty()) {
    migration::ReadUrlFragments(out);
  } else {
    const std::size_t url_bytes = out.metrics_url.size() - m.fragment_bytes();
    out.url_fragments = out.metrics_url.substr(url_bytes);
    out.metrics_url.resize(url_bytes);
  }
  return true;
}

std::string EncodeRenewal(const Renewal& renewal) {
  control::Renewal m;
  m.set_id(renewal.id.value());
  m.set_boot(renewal.boot);
  m.set_age(renewal.age);
  m.set_version(renewal.version);
  m.set_unverified(renewal.unverified);
  return m.SerializeAsString();
}

bool DecodeRenewal(std::string_view bytes, Renewal& out) {
  control::Renewal m;
  if (!m.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return false;
  out = {NodeId(m.id()), m.boot(), m.age(), static_cast<MinorVersion>(m.version()), m.unverified()};
  return out.age >= 0;
}

}  // namespace coppice::replica
