#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "client/cache_floors.h"
#include "client/cache_options.h"
#include "client/driver.h"

namespace coppice::client {

class CacheDriver;
struct CacheHit;
struct ClientOptions;

// Caches holds the caches of one Client, and ties them to its session. Internal to the library.
//
// Thread: any. The driver and whatever the caller uses must outlive it.
class Caches {
 public:
  using Attempt = std::function<grpc::Status(const Stubs&, grpc::ClientContext&)>;
  // Makes one of a cache's own calls, after a login if that is needed.
  using Caller = std::function<Status(const CallOptions&, const Attempt&)>;

  Caches(const ClientOptions& options, Driver& driver, const Caller& caller);
  ~Caches();
  Caches(const Caches&) = delete;
  Caches& operator=(const Caches&) = delete;

  bool empty() const { return caches_.empty(); }
  // Returns nothing if the read must go to a server.
  std::optional<CacheHit> Read(const etcdserverpb::RangeRequest& request,
                               const CallOptions& options);
  void Raise(std::span<const Floor> floors);
  Status Wait(const std::string& prefix, Time deadline, const std::stop_token& stop);
  CacheStats Stats(const std::string& prefix);

 private:
  StatusOr<CacheDriver*> Find(const std::string& prefix);

  Driver& driver_;
  std::vector<std::unique_ptr<CacheDriver>> caches_;  // constant after construction
};

}  // namespace coppice::client
