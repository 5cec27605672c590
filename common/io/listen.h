#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/io/descriptor_waits.h"
#include "common/io/net/address.h"

namespace coppice::io {

// ListenSocket listens on a TCP port or a Unix domain socket. Accepted TCP connections inherit
// keep-alive from it. Thread: the one that waits for connections.
class ListenSocket {
 public:
  // The host is an address or a name of this machine, or a socket path; port 0 asks for a free one.
  // A socket file that a dead process has left is replaced. Errors name the address and the remedy.
  static StatusOr<std::unique_ptr<ListenSocket>> Open(const HostPort& address,
                                                      const ListenOptions& options = {});
  ~ListenSocket() { Close(); }

  // Returns the descriptor of a new connection, or -1 and sets errno, to EAGAIN if there is none.
  int Accept() const;
  // Runs `task` once a connection may have arrived, unless the socket is closed before.
  void AwaitConnection(AsioContext& context, Priority priority, DescriptorWaits::Task task);

  bool is_open() const { return descriptor_ >= 0; }
  int descriptor() const { return descriptor_; }
  std::uint16_t port() const { return port_; }
  void Close();  // removes the socket file too

 private:
  ListenSocket() = default;
  // These return errno, or 0.
  int ListenUnix(const std::string& path);
  int ListenTcp(const sockaddr* address, socklen_t size, bool dual_stack, bool reuse_port);

  int descriptor_ = -1;
  std::unique_ptr<DescriptorWaits> waits_;
  std::uint16_t port_ = 0;
  std::string path_;  // of the socket file that this object has created
  std::uint64_t inode_ = 0;
};

}  // namespace coppice::io
