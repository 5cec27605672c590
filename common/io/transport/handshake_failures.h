#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <set>
#include <string>

#include "common/base/time.h"

namespace coppice::io {

class Stream;

// Returns why the stream ended. If only one side speaks TLS, a dialer's reason says so.
std::string ExplainEnd(const Stream& stream, bool dialing);

// HandshakeFailures remembers why handshakes have failed. Dialers retry several times a second on
// every loop, and neither side should log each attempt. Thread: any.
class HandshakeFailures {
 public:
  static constexpr std::size_t kAddressesMax = 1024;
  static constexpr std::size_t kCausesMax = 16;  // per address; further ones are not logged
  static constexpr Micros kRefusalMemory = 60 * kSecond;

  static HandshakeFailures& OfProcess();

  // Returns true if `cause` is new since the last successful handshake with `address`.
  bool Failed(const std::string& address, const std::string& cause);
  void Succeeded(const std::string& address);

  // For incoming handshakes. Returns true if `cause` is new for `host`, which is forgotten
  // kRefusalMemory after its first failure. A success changes nothing, as a host may run several
  // nodes. Hosts beyond kAddressesMax are not logged.
  bool Refused(Time now, const std::string& host, const std::string& cause);

 private:
  struct Refusals {
    Time until = 0;
    std::set<std::string> causes;
  };

  std::mutex mutex_;
  std::map<std::string, std::set<std::string>> causes_;
  std::map<std::string, Refusals> refusals_;
};

}  // namespace coppice::io
