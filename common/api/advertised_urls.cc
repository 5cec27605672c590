#include "common/api/advertised_urls.h"

#include <algorithm>
#include <cstdint>

#include "common/api/via.h"

namespace coppice::api {
namespace {

using ListenerPlaces = std::vector<std::size_t>;

ListenerPlaces ListenersAt(const Url& url, const std::vector<ListenUrl>& listeners) {
  enum class Match : std::uint8_t { kVia, kAddress, kPort };
  ListenerPlaces found;
  for (const Match match : {Match::kVia, Match::kAddress, Match::kPort}) {
    for (std::size_t i = 0; i < listeners.size(); ++i) {
      const Url& own = listeners[i].url;
      const ListenerDefault& options = listeners[i].default_consistency;
      const std::uint32_t via = ScopeWithSwitches(ViaOf(url.host), options);
      if (match == Match::kVia && ViaOf(options) != via) continue;
      if (match == Match::kAddress && !url.SameSocket(own)) continue;
      if (match == Match::kPort && (url.port == 0 || url.port != own.port)) continue;
      found.push_back(i);
    }
    if (!found.empty()) break;
  }
  return found;
}

struct Pairing {
  std::vector<ListenerPlaces> listeners;  // that each advertised URL stands for; never none
  // If the URLs that go by order do not pair off with the listeners: the first of them, and those
  // listeners.
  std::size_t guessed = 0;
  ListenerPlaces guessed_among;
};

Pairing PairUrls(const std::vector<Url>& advertised, const std::vector<ListenUrl>& listeners) {
  Pairing pairing;
  ListenerPlaces all(listeners.size());
  for (std::size_t i = 0; i < all.size(); ++i) all[i] = i;
  ListenerPlaces left = all;
  std::vector<std::size_t> unmatched;
  for (const Url& url : advertised) {
    const ListenerPlaces& found = pairing.listeners.emplace_back(ListenersAt(url, listeners));
    for (const std::size_t place : found) std::erase(left, place);
    if (found.empty()) unmatched.push_back(pairing.listeners.size() - 1);
  }
  for (std::size_t i = 0; i < unmatched.size(); ++i) {
    pairing.listeners[unmatched[i]] = i < left.size() ? ListenerPlaces{left[i]} : all;
  }
  if (!unmatched.empty() && unmatched.size() < left.size()) {
    pairing.guessed = unmatched.front();
    pairing.guessed_among = std::move(left);
  }
  return pairing;
}

}  // namespace

std::vector<ListenerDefault> ReadDefaultsOf(const std::vector<Url>& advertised,
                                            const std::vector<ListenUrl>& listeners) {
  std::vector<ListenerDefault> defaults;
  for (const ListenUrl& listener : listeners) {
    if (advertised.empty()) defaults.push_back(listener.default_consistency);
  }
  for (const ListenerPlaces& places : PairUrls(advertised, listeners).listeners) {
    std::optional<ListenerDefault> weakest;
    for (const std::size_t place : places)
      KeepWeaker(weakest, listeners[place].default_consistency);
    defaults.push_back(weakest.value_or(ListenerDefault()));
  }
  for (ListenerDefault& each : defaults) {
    each.prefixes.clear();
    each.local_watches = false;
    each.syncs_in_zone = false;
    each.allows_compaction = false;
    each.key_namespace.clear();
  }
  return defaults;
}

Status CheckAdvertisedUrls(const std::vector<Url>& advertised,
                           const std::vector<ListenUrl>& listeners) {
  Pairing pairing = PairUrls(advertised, listeners);
  if (!pairing.guessed_among.empty()) pairing.listeners[pairing.guessed] = pairing.guessed_among;
  const auto differ = [&](std::size_t a, std::size_t b) {
    return listeners[a].default_consistency.namespace_kind !=
           listeners[b].default_consistency.namespace_kind;
  };
  for (std::size_t i = 0; i < advertised.size(); ++i) {
    const ListenerPlaces& places = pairing.listeners[i];
    if (std::adjacent_find(places.begin(), places.end(), differ) == places.end()) continue;
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--advertise-client-urls: cannot tell the namespace of " +
                          advertised[i].ToString() +
                          "; give it the port of one listener, or advertise one URL for each "
                          "listener, in the same order");
  }
  return OkStatus();
}

std::vector<std::string> OwnUrlsOf(const ListenerDefault& listener,
                                   const std::vector<Url>& advertised,
                                   const std::vector<ListenUrl>& listeners, std::string_view host) {
  if (!advertised.empty() && !advertised.front().Wildcard() && advertised.front().port != 0) {
    host = advertised.front().host;
  }
  std::vector<std::string> urls;
  const auto add = [&](Url url, const ListenerDefault& options) {
    if (url.Wildcard()) url.host = host;
    if (HaveSameOptions(options, listener)) urls.push_back(url.ToString());
  };
  const std::vector<ListenerDefault> defaults = ReadDefaultsOf(advertised, listeners);
  for (std::size_t i = 0; i < advertised.size(); ++i) add(advertised[i], defaults[i]);
  if (!urls.empty()) return urls;
  for (const ListenUrl& each : listeners) add(each.url, each.default_consistency);
  return urls;
}

std::pair<int, Micros> Weakness(const Consistency& consistency) {
  switch (consistency.mode) {
    case ReadMode::kLinearizable:
      return {0, 0};
    case ReadMode::kLeased:
      return {1, 0};
    case ReadMode::kBounded:
      return {2, consistency.max_staleness.value_or(kNever)};
    case ReadMode::kSerializable:
      break;
  }
  return {3, 0};
}

bool HaveSameOptions(const ListenerDefault& a, const ListenerDefault& b) {
  return Weakness(a) == Weakness(b) && a.scope == b.scope && a.namespace_kind == b.namespace_kind;
}

bool MayBeWeaker(const ListenerDefault& a, const ListenerDefault& b) {
  const bool other_keys = b.scope != 0 && a.scope != b.scope && a.mode != ReadMode::kLinearizable;
  return other_keys || Weakness(a) > Weakness(b);
}

void KeepWeaker(std::optional<ListenerDefault>& kept, const ListenerDefault& other) {
  if (!kept || !MayBeWeaker(*kept, other)) {
    kept = other;
  } else if (MayBeWeaker(other, *kept)) {
    if (Weakness(other) > Weakness(*kept)) kept = other;
    kept->scope = 0;
  }
}

}  // namespace coppice::api
