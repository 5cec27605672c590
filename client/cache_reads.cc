#include "client/cache_reads.h"

#include <algorithm>
#include <string_view>

#include "client/credentials.h"
#include "client/session_revision.h"
#include "common/base/lock_key.h"

namespace coppice::client {
namespace {

using etcdserverpb::RangeRequest;

// The rule of api::RangeDecidesOwnership, for a parsed request.
bool IsLockRead(const RangeRequest& request) {
  if (request.range_end().empty()) return LooksLikeLockKey(request.key());
  const bool older_only = request.max_mod_revision() != 0 || request.max_create_revision() != 0;
  if (request.sort_target() == RangeRequest::CREATE) return request.limit() == 1 || older_only;
  return request.sort_target() == RangeRequest::MOD && older_only;
}

// Servers refuse an unknown sort. With a target but no order, they cut near the limit before they
// sort.
bool HasPlainSort(const RangeRequest& request) {
  return RangeRequest::SortOrder_IsValid(request.sort_order()) &&
         RangeRequest::SortTarget_IsValid(request.sort_target()) &&
         (request.sort_target() == RangeRequest::KEY ||
          request.sort_order() != RangeRequest::NONE || request.limit() <= 0);
}

// Such metadata can change the read's consistency or its user, or asks about the server itself.
bool AddressesServer(const Metadata::value_type& pair) {
  const std::string_view name = pair.first;
  return (name.starts_with("coppice") && name != "coppice-min-revision") || name == kTokenKey ||
         name == "authorization" || name == "hasleader";
}

}  // namespace

std::optional<Micros> CacheBoundOf(const RangeRequest& request, const CallOptions& options) {
  if (request.revision() > 0 || IsLockRead(request) || !HasPlainSort(request) || options.endpoint ||
      std::any_of(options.metadata.begin(), options.metadata.end(), AddressesServer)) {
    return std::nullopt;
  }
  if (options.mode == ReadMode::kBounded) {
    if (options.max_staleness || MinRevisionOf(options.metadata) == 0) return options.max_staleness;
    return kNever;
  }
  const bool serializable =
      options.mode ? options.mode == ReadMode::kSerializable : request.serializable();
  if (!serializable || options.max_staleness) return std::nullopt;
  return kNever;
}

}  // namespace coppice::client
