#pragma once

#include <span>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/replica/registry/registry.h"

namespace coppice::proxy {

// Whether the response to `request` depends on the other proxies' records.
inline bool ListsProxies(const api::Request& request) {
  return (request.method == api::Method::kMemberList ||
          request.method == api::Method::kClusterStatus) &&
         request.listener_default != nullptr;
}

// Writes to `out` the MemberListResponse that the client of `request` gets: with the client URLs
// that keep it on the proxies and at its listener's default (links::ChooseClientUrls). A
// ClusterStatusResponse gets the URLs with that listener's `via`. Returns false if `response` is to
// be passed on as it is. Only if ListsProxies(request).
bool ShowProxies(const api::Request& request, std::span<const std::string_view> response,
                 const replica::Registry& registry, std::string& out);

}  // namespace coppice::proxy
