#pragma once

#include <boost/asio/ip/address.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/io/loop.h"
#include "common/io/standby_threads.h"

namespace coppice::io {

// NotFound: the name has no address. Unavailable: the name service failed.
using Resolved = StatusOr<std::vector<boost::asio::ip::address>>;

// Calls getaddrinfo(3), which blocks for as long as the name service takes.
Resolved ResolveBlocking(const std::string& name);

// Resolver looks up host names so that no name waits for another. getaddrinfo cannot be canceled,
// so each name gets a detached thread, which concurrent requests for it share and for which
// nothing waits at exit. Every request asks the name service again. If that fails or is slow, the
// name's last known addresses are used (as in RFC 8767); a name that no longer exists loses them.
// Thread: any.
class Resolver {
 public:
  static constexpr std::size_t kLookupsMax = 256;  // at once; further names fail
  static constexpr std::size_t kKnownNamesMax = 4096;
  static constexpr Micros kUseKnownAfter = 200 * kMillisecond;

  // Destroying a request cancels it. It must not outlive its loop. Thread: the loop's.
  class Request {
   public:
    virtual ~Request() = default;
  };
  using Lookup = std::function<Resolved(const std::string& name)>;
  using Done = std::function<void(const Resolved&)>;

  explicit Resolver(Lookup lookup);  // `lookup` may still be running after the resolver is gone
  // Uses ResolveBlocking. The loops share it, so that its limits hold for the whole process.
  static Resolver& System();
  // Adds a thread for the look-ups that cannot get their own, which would fail otherwise.
  void StartStandbyThread();

  // Calls `done` once on `loop`, never from within. The caller sets the deadline.
  [[nodiscard]] std::unique_ptr<Request> Resolve(Loop& loop, const std::string& name, Done done);

 private:
  struct Shared;
  class Waiter;
  const std::shared_ptr<Shared> shared_;
  std::unique_ptr<StandbyThreads> standby_;  // protected by the mutex in shared_
};

}  // namespace coppice::io
