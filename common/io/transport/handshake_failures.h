#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <set>
#include <string>

namespace coppice::io {

// HandshakeFailures remembers why outgoing handshakes have failed. Dialers retry several times a
// second on every loop, and each cause should be logged once. Thread: any.
class HandshakeFailures {
 public:
  static constexpr std::size_t kAddressesMax = 1024;
  static constexpr std::size_t kCausesMax = 16;  // per address; further ones are not logged

  static HandshakeFailures& OfProcess();

  // Returns true if `cause` is new since the last successful handshake with `address`.
  bool Failed(const std::string& address, const std::string& cause);
  void Succeeded(const std::string& address);

 private:
  std::mutex mutex_;
  std::map<std::string, std::set<std::string>> causes_;
};

}  // namespace coppice::io
