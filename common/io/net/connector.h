#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/io/loop.h"
#include "common/io/net/address.h"
#include "common/io/net/resolver.h"
#include "common/io/stream.h"

namespace coppice::io {

// Connector races connections to all addresses of a list of hosts (after RFC 8305). An attempt
// begins when the one before has failed or has had a head start; an IP address never waits for
// another host's look-up. The race goes on while the owner does its handshake, because the kernel
// accepts connections for a hung process too. The owner ends it by destroying the connector, which
// it may do from within an event. Thread: the loop's.
class Connector {
 public:
  struct Failure {
    std::string causes;    // "HOST:PORT: cause" for each host
    bool refused = false;  // an address refused, and the others did too or have no route
  };
  struct Events {
    std::function<void(Stream stream, const HostPort& address)> on_connected;
    // Nothing is left to try, and every stream was rejected. The last event.
    std::function<void(const Failure&)> on_failed;
  };

  static constexpr std::size_t kAddressesPerHostMax = 64;  // further ones are ignored

  // No event comes from within. `timeout` covers look-ups and connecting, but not handshakes.
  Connector(Loop& loop, Resolver& resolver, const Destination& destination, Micros timeout,
            Events events);
  Connector(Loop& loop, Resolver& resolver, const std::vector<HostPort>& addresses, Micros timeout,
            Events events);
  ~Connector();
  Connector(const Connector&) = delete;
  Connector& operator=(const Connector&) = delete;

  // The handshake on one of the streams has failed. May call on_failed from within.
  void Reject();

 private:
  class Race;
  const std::shared_ptr<Race> race_;  // pending operations hold it too
};

}  // namespace coppice::io
