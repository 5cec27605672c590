#pragma once

#include <cstddef>
#include <string_view>

#include "common/base/account.h"
#include "common/io/activity.h"

namespace coppice::rpc {

// Http1Host is the connection below an HTTP/1.x or WebSocket session. Thread: the loop's.
class Http1Host {
 public:
  virtual ~Http1Host() = default;
  virtual void WakeFlush() = 0;                // the session's Produce is to be called in this turn
  virtual Charge Hold(std::size_t bytes) = 0;  // as Call's
  virtual std::size_t unsent_bytes() const = 0;  // produced, but not yet taken by the kernel
  virtual std::uint64_t delivered_bytes() const { return 0; }  // as Call's
  virtual int listener() const = 0;
  virtual io::Origin origin() const = 0;
  virtual bool encrypted() const = 0;
  virtual std::string_view common_name() const { return {}; }  // of the client's certificate
};

}  // namespace coppice::rpc
