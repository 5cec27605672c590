#include "common/migration/url_fragments.h"

#include <absl/strings/str_split.h>

#include <charconv>
#include <string>
#include <utility>
#include <vector>

namespace coppice::migration {
namespace {

using replica::Registration;
using Items = std::vector<std::string>;

// Removes a number from the front of `text`.
template <typename Int>
bool TakeNumber(std::string_view& text, Int& number, int base = 10) {
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number, base);
  text = {end, text.end()};
  return error == std::errc();
}

bool ReadZone(const Items& items, Registration& node) {
  if (items.size() != 1 || !replica::IsZoneName(items[0])) return false;
  node.zone = items[0];
  return true;
}

// Each item is MODE or MODE:MICROSECONDS.
bool ReadModes(const Items& items, Registration& node) {
  if (items.size() > replica::kRegistrationUrlsMax) return false;
  std::vector<ListenerDefault> defaults;
  for (std::string_view item : items) {
    std::size_t mode = 0;
    if (!TakeNumber(item, mode) || mode >= kReadModes.size()) return false;
    ListenerDefault& each = defaults.emplace_back();
    each.mode = static_cast<ReadMode>(mode);
    if (item.starts_with(':')) {
      item.remove_prefix(1);
      if (!TakeNumber(item, each.max_staleness.emplace(0))) return false;
    }
    if (!item.empty()) return false;
  }
  node.read_defaults = std::move(defaults);
  return true;
}

bool ReadScopes(const Items& items, Registration& node) {
  std::vector<ListenerDefault> defaults = node.read_defaults;
  if (items.size() != defaults.size()) return false;
  for (std::size_t i = 0; i < items.size(); ++i) {
    std::string_view item = items[i];
    if (!TakeNumber(item, defaults[i].scope) || !item.empty()) return false;
  }
  node.read_defaults = std::move(defaults);
  return true;
}

// Each item is KIND=URL, or KIND:PORT if only the port differs from the one before.
bool ReadNamespaces(const Items& items, Registration& node) {
  std::vector<replica::NamespaceUrl> urls;
  for (std::string_view item : items) {
    replica::NamespaceUrl each;
    if (!TakeNumber(item, each.kind, kKindBase)) return false;
    if (item.starts_with('=')) {
      each.url = item.substr(1);
    } else if (item.starts_with(':') && !urls.empty()) {
      each.url = urls.back().url.substr(0, urls.back().url.rfind(':')).append(item);
    } else {
      return false;
    }
    urls.push_back(std::move(each));
  }
  node.namespace_urls = std::move(urls);
  return true;
}

}  // namespace

void ReadUrlFragments(Registration& node) {
  std::string& url = node.metrics_url;
  if (url.size() > replica::kRegistrationUrlBytesMax) return;  // no release registers this node
  for (const auto& [name, read] : {std::pair(kZoneFragment, &ReadZone),
                                   {kReadsFragment, &ReadModes},
                                   {kScopesFragment, &ReadScopes},
                                   {kNamespacesFragment, &ReadNamespaces}}) {
    const std::size_t at = url.rfind('#');
    if (at == url.npos || url.compare(at, name.size(), name) != 0) continue;
    if (!read(absl::StrSplit(url.substr(at + name.size()), ','), node)) return;
    node.url_fragments.insert(0, url, at);
    url.resize(at);
  }
}

bool EqualInOldFields(const Registration& a, const Registration& b) {
  return a.basics() == b.basics() && a.url_fragments == b.url_fragments;
}

}  // namespace coppice::migration
