#include "client/caches.h"

#include <algorithm>

#include "client/cache_driver.h"
#include "client/cache_reads.h"
#include "client/client.h"

namespace coppice::client {
namespace {

Status CheckCacheOptions(const ClientOptions& client, const CacheOptions& cache) {
  if (client.endpoints.empty()) return MakeStatus(StatusCode::kInvalidArgument, "no such endpoint");
  if (cache.max_age > 0) return OkStatus();
  return MakeStatus(StatusCode::kInvalidArgument, "a cache's max_age must be positive");
}

}  // namespace

Caches::Caches(const ClientOptions& options, Driver& driver, const Caller& caller)
    : driver_(driver) {
  for (const CacheOptions& cache : options.caches) {
    const CacheCoreOptions core{.prefix = cache.prefix,
                                .max_age = cache.max_age,
                                .bytes_max = cache.bytes_max,
                                .endpoints = std::max<std::size_t>(options.endpoints.size(), 1),
                                .prefer = options.prefer,
                                .attempt_timeout = options.attempt_timeout};
    caches_.push_back(std::make_unique<CacheDriver>(cache, core, caller));
  }
  // A callback may use any of them.
  for (std::size_t i = 0; i < caches_.size(); ++i) {
    const Status valid = CheckCacheOptions(options, options.caches[i]);
    valid.ok() ? caches_[i]->Start() : caches_[i]->Close(valid);
  }
}

Caches::~Caches() {
  for (const auto& cache : caches_) {
    cache->Close(MakeStatus(StatusCode::kCancelled, "the client is being destroyed"));
  }
  for (const auto& cache : caches_) cache->Join();
}

std::optional<CacheHit> Caches::Read(const etcdserverpb::RangeRequest& request,
                                     const CallOptions& options) {
  const std::optional<Micros> bound = CacheBoundOf(request, options);
  if (!bound || options.stop.stop_requested() || options.timeout.value_or(1) <= 0) {
    return std::nullopt;
  }
  for (const auto& cache : caches_) {
    if (!cache->keys().Covers(SpanOf(request))) continue;
    std::optional<CacheHit> hit = cache->Read(request, *bound, options);
    if (hit && options.in_session &&
        !driver_.Observe({hit->reply.header().cluster_id(), hit->last_change})) {
      hit.reset();  // The server decides whether the session may continue in this cluster.
    }
    cache->Count(hit.has_value());
    if (!hit) continue;
    const Floor seen{cache->keys(), hit->last_change};
    for (const auto& other : caches_) {
      if (other != cache) other->Raise({&seen, 1});
    }
    return hit;
  }
  return std::nullopt;
}

void Caches::Raise(std::span<const Floor> floors) {
  for (const auto& cache : caches_) cache->Raise(floors);
}

StatusOr<CacheDriver*> Caches::Find(const std::string& prefix) {
  for (const auto& cache : caches_) {
    if (cache->prefix() == prefix) return cache.get();
  }
  return MakeStatus(StatusCode::kNotFound,
                    "ClientOptions::caches has no cache of the prefix \"" + prefix + '"');
}

Status Caches::Wait(const std::string& prefix, Time deadline, const std::stop_token& stop) {
  COPPICE_ASSIGN_OR_RETURN(CacheDriver* const cache, Find(prefix));
  return cache->Wait(deadline, stop);
}

CacheStats Caches::Stats(const std::string& prefix) {
  const StatusOr<CacheDriver*> cache = Find(prefix);
  return cache.ok() ? (*cache)->Stats() : CacheStats{.error = cache.status()};
}

}  // namespace coppice::client
