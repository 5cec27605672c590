#include "common/replica/registry/registration.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "common/base/coding.h"

namespace coppice::replica {
namespace {

// The read defaults and the zone are encoded as fragments of the metrics URL, which earlier
// releases store, compare and forward without parsing it. They would drop a new field, and their
// registries would then diverge from the others' (ADR 0035).
constexpr std::string_view kNamespacesFragment = "#namespaces=";
constexpr std::string_view kScopesFragment = "#scopes=";
constexpr std::string_view kReadsFragment = "#reads=";
constexpr std::string_view kZoneFragment = "#zone=";

std::string ReadDefaultsFragment(const std::vector<ListenerDefault>& defaults) {
  std::string text;
  for (const Consistency& each : defaults) {
    text += text.empty() ? kReadsFragment : ",";
    text += std::to_string(static_cast<int>(each.mode));
    if (each.max_staleness) text.append(":").append(std::to_string(*each.max_staleness));
  }
  return text;
}

// It precedes the defaults, so that releases before 0.15 still find those.
std::string ScopesFragment(const std::vector<ListenerDefault>& defaults) {
  std::string text;
  bool any = false;
  for (const ListenerDefault& each : defaults) {
    text += text.empty() ? kScopesFragment : ",";
    text += std::to_string(each.scope);
    any = any || each.scope != 0;
  }
  return any ? text : std::string();
}

void SplitScopes(Registration& out) {
  const std::size_t at = out.metrics_url.rfind(kScopesFragment);
  if (at == std::string::npos) return;
  std::vector<ListenerDefault> defaults = out.read_defaults;
  const char* const end = out.metrics_url.data() + out.metrics_url.size();
  const char* next = out.metrics_url.data() + at + kScopesFragment.size();
  for (ListenerDefault& each : defaults) {
    next = std::from_chars(next, end, each.scope).ptr;
    if (next != end) ++next;
  }
  if (ScopesFragment(defaults) != out.metrics_url.substr(at)) return;
  out.read_defaults = std::move(defaults);
  out.metrics_url.resize(at);
}

// Text that would not be encoded to the same bytes again stays part of the URL.
void SplitReadDefaults(Registration& out) {
  const std::size_t at = out.metrics_url.rfind(kReadsFragment);
  if (at == std::string::npos) return;
  std::vector<ListenerDefault> defaults;
  const char* const end = out.metrics_url.data() + out.metrics_url.size();
  const char* next = out.metrics_url.data() + at + kReadsFragment.size();
  while (next != end && defaults.size() < kRegistrationUrlsMax) {
    std::size_t mode = kReadModes.size();
    next = std::from_chars(next, end, mode).ptr;
    if (mode >= kReadModes.size()) return;
    Consistency& each = defaults.emplace_back();
    each.mode = static_cast<ReadMode>(mode);
    if (next != end && *next == ':') {
      next = std::from_chars(next + 1, end, each.max_staleness.emplace(0)).ptr;
    }
    if (next != end) ++next;
  }
  if (ReadDefaultsFragment(defaults) != out.metrics_url.substr(at)) return;
  out.read_defaults = std::move(defaults);
  out.metrics_url.resize(at);
  SplitScopes(out);
}

constexpr int kKindBase = 36;

std::string_view WithoutPort(std::string_view url) {
  return url.substr(0, url.rfind(':'));
}

// Each URL is KIND=URL, or KIND:PORT if only the port differs from the one before.
std::string NamespacesFragment(const std::vector<NamespaceUrl>& urls) {
  std::string text;
  std::string_view last;
  for (const NamespaceUrl& each : urls) {
    std::array<char, 16> kind{};
    const bool abridged = !text.empty() && each.url.starts_with(std::string(last) + ':') &&
                          WithoutPort(each.url) == last;
    text += text.empty() ? kNamespacesFragment : ",";
    text.append(kind.data(),
                std::to_chars(kind.data(), kind.data() + kind.size(), each.kind, kKindBase).ptr);
    text += abridged ? each.url.substr(last.size()) : "=" + each.url;
    last = WithoutPort(each.url);
  }
  return text;
}

void SplitNamespaces(Registration& out) {
  const std::size_t at = out.metrics_url.rfind(kNamespacesFragment);
  if (at == std::string::npos) return;
  std::vector<NamespaceUrl> urls;
  std::string_view list = std::string_view(out.metrics_url).substr(at + kNamespacesFragment.size());
  while (!list.empty() && out.metrics_url.size() <= kRegistrationUrlBytesMax) {
    const std::string_view item = list.substr(0, list.find(','));
    list.remove_prefix(std::min(list.size(), item.size() + 1));
    NamespaceUrl each;
    const char* const end = item.data() + item.size();
    const char* const url = std::from_chars(item.data(), end, each.kind, kKindBase).ptr;
    if (url == end) return;
    const bool whole = *url == '=' || urls.empty();
    if (!whole) each.url = WithoutPort(urls.back().url);
    each.url.append(whole ? url + 1 : url, end);
    urls.push_back(std::move(each));
  }
  if (NamespacesFragment(urls) != out.metrics_url.substr(at)) return;
  out.namespace_urls = std::move(urls);
  out.metrics_url.resize(at);
}

std::string JoinMetricsUrlAndZone(const Registration& r) {
  const std::string url = r.metrics_url + NamespacesFragment(r.namespace_urls) +
                          ScopesFragment(r.read_defaults) + ReadDefaultsFragment(r.read_defaults);
  return r.zone.empty() ? url : url + std::string(kZoneFragment) + r.zone;
}

void SplitMetricsUrlAndZone(std::string_view text, Registration& out) {
  const std::size_t at = text.rfind(kZoneFragment);
  const bool has_zone =
      at != std::string_view::npos && IsZoneName(text.substr(at + kZoneFragment.size()));
  out.metrics_url = has_zone ? text.substr(0, at) : text;
  out.zone = has_zone ? text.substr(at + kZoneFragment.size()) : std::string_view();
  out.read_defaults.clear();
  out.namespace_urls.clear();
  SplitReadDefaults(out);
  SplitNamespaces(out);
}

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
    // A socket's path could look like a fragment.
    if (r.client_urls[i].find('#') == std::string::npos) {
      r.namespace_urls.push_back({r.read_defaults[i].namespace_kind, r.client_urls[i]});
    }
    r.client_urls.erase(r.client_urls.begin() + static_cast<std::ptrdiff_t>(i));
    r.read_defaults.erase(r.read_defaults.begin() + static_cast<std::ptrdiff_t>(i));
  }
  while (!r.namespace_urls.empty() && JoinMetricsUrlAndZone(r).size() > kRegistrationUrlBytesMax) {
    r.namespace_urls.pop_back();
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
  // The limit applies to the encoded field, as it does in earlier releases.
  if (JoinMetricsUrlAndZone(r).size() > kRegistrationUrlBytesMax) {
    return "the metrics address is too long";
  }
  if (r.ttl < kRegistrationTtlMin || r.ttl > kRegistrationTtlMax) {
    return "a registration's TTL is 1 s to 600 s";
  }
  return {};
}

void PutRegistration(std::string& out, const Registration& r) {
  PutIntField(out, 1, r.id.value());
  PutBytesField(out, 2, r.name);
  PutIntField(out, 3, static_cast<std::uint64_t>(r.role));
  for (const std::string& url : r.client_urls) PutBytesField(out, 4, url);
  for (const std::string& url : r.peer_urls) PutBytesField(out, 5, url);
  PutBytesField(out, 6, JoinMetricsUrlAndZone(r));
  PutIntField(out, 7, r.parent.value());
  PutIntField(out, 8, static_cast<std::uint64_t>(r.boot));
  PutIntField(out, 9, static_cast<std::uint64_t>(r.ttl));
}

namespace {

bool ReadNumber(std::uint32_t field, std::uint64_t number, Registration& out) {
  switch (field) {
    case 1:
      out.id = NodeId(number);
      return true;
    case 3:
      if (number < 1 || number > 3) return false;
      out.role = static_cast<NodeRole>(number);
      return true;
    case 7:
      out.parent = NodeId(number);
      return true;
    case 8:
      out.boot = static_cast<std::int64_t>(number);
      return true;
    case 9:
      out.ttl = static_cast<Micros>(number);
      return number != 0;  // left out it is the default, so that a zero could not be sent on
    default:
      return true;
  }
}

void ReadText(std::uint32_t field, std::string_view text, Registration& out) {
  if (field == 2) out.name = text;
  if (field == 4) out.client_urls.emplace_back(text);
  if (field == 5) out.peer_urls.emplace_back(text);
  if (field == 6) SplitMetricsUrlAndZone(text, out);
}

}  // namespace

bool ReadRegistration(std::string_view bytes, Registration& out) {
  out = {};
  return ForEachField(
      bytes,
      [&](std::uint32_t field, std::uint64_t number) { return ReadNumber(field, number, out); },
      [&](std::uint32_t field, std::string_view text) {
        ReadText(field, text, out);
        return out.client_urls.size() <= kRegistrationUrlsMax &&
               out.peer_urls.size() <= kRegistrationUrlsMax;
      });
}

}  // namespace coppice::replica
