#include "common/compat/url_fragments.h"

#include <array>
#include <charconv>
#include <string_view>

#include "common/compat/previous_release.h"
#include "common/migration/url_fragments.h"
#include "common/replica/replica_wire.h"

namespace coppice::compat {
namespace {

std::string DefaultsAndZone(const replica::Registration& node) {
  std::string scopes;
  std::string reads;
  bool scoped = false;
  for (const ListenerDefault& each : node.read_defaults) {
    scopes.append(scopes.empty() ? migration::kScopesFragment : ",");
    scopes.append(std::to_string(each.scope));
    scoped = scoped || each.scope != 0;
    reads.append(reads.empty() ? migration::kReadsFragment : ",");
    reads.append(std::to_string(static_cast<int>(each.mode)));
    if (each.max_staleness) reads.append(":").append(std::to_string(*each.max_staleness));
  }
  std::string text = scoped ? scopes + reads : reads;
  if (!node.zone.empty()) text.append(migration::kZoneFragment).append(node.zone);
  return text;
}

std::string NamespacesWithin(std::size_t bytes_max, const replica::Registration& node) {
  std::string text;
  std::string_view last;
  for (const auto& [kind, url] : node.namespace_urls) {
    if (url.find('#') != url.npos) continue;  // a socket's path could look like a fragment
    const std::string_view host = std::string_view(url).substr(0, url.rfind(':'));
    std::array<char, 16> digits{};
    std::string item(text.empty() ? migration::kNamespacesFragment : ",");
    item.append(digits.begin(),
                std::to_chars(digits.begin(), digits.end(), kind, migration::kKindBase).ptr);
    item += host == last && host != url ? url.substr(host.size()) : "=" + url;
    if (text.size() + item.size() > bytes_max) break;
    text += item;
    last = host;
  }
  return text;
}

}  // namespace

std::string UrlFragmentsFor(MinorVersion version, const replica::Registration& node) {
  if (!NeedsUrlFragments(version)) return {};
  if (!node.url_fragments.empty()) return node.url_fragments;
  const std::string rest = DefaultsAndZone(node);
  const std::size_t used = node.metrics_url.size() + rest.size();
  if (used > replica::kRegistrationUrlBytesMax) return {};
  return NamespacesWithin(replica::kRegistrationUrlBytesMax - used, node) + rest;
}

std::string EncodeRenewBundleFor(MinorVersion version, replica::RenewBundle bundle) {
  for (replica::Registration& join : bundle.joins) {
    join.url_fragments = UrlFragmentsFor(version, join);
  }
  return replica::EncodeRenewBundle(bundle);
}

}  // namespace coppice::compat
