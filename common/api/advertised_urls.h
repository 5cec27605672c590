#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/listener_default.h"
#include "common/base/status.h"

// These functions find the listener, and so the options, behind each URL that a node advertises.
// Pure. Thread: any.
namespace coppice::api {

// Returns Registration::read_defaults for a node that publishes `advertised`, or else `listeners`.
//
// An advertised URL stands for the listener whose `via` is its host, or else for the one with its
// address, or else with its port. The remaining URLs stand for the remaining listeners, in order.
// If that leaves several listeners or none, the URL has the weakest default in question.
std::vector<ListenerDefault> ReadDefaultsOf(const std::vector<Url>& advertised,
                                            const std::vector<ListenUrl>& listeners);

// Fails if those rules leave the namespace of an advertised URL in doubt.
Status CheckAdvertisedUrls(const std::vector<Url>& advertised,
                           const std::vector<ListenUrl>& listeners);

// Returns the node's advertised URLs with the namespace and options of `listener`, or else those
// that it listens on. The first advertised host, or else `host`, replaces a wildcard.
std::vector<std::string> OwnUrlsOf(const ListenerDefault& listener,
                                   const std::vector<Url>& advertised,
                                   const std::vector<ListenUrl>& listeners, std::string_view host);

// Lower is stricter.
std::pair<int, Micros> Weakness(const Consistency& consistency);
// Compares what the registry carries of each listener.
bool HaveSameOptions(const ListenerDefault& a, const ListenerDefault& b);
// Whether `a` may be weaker than `b` for some key.
bool MayBeWeaker(const ListenerDefault& a, const ListenerDefault& b);
// Makes `kept` at least as weak as `other` for every key.
void KeepWeaker(std::optional<ListenerDefault>& kept, const ListenerDefault& other);

}  // namespace coppice::api
