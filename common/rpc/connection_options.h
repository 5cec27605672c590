#pragma once

#include <cstdint>

#include "common/base/time.h"

namespace coppice::rpc {

// ConnectionOptions holds the settings of a server's HTTP/2 connections that an operator can
// change. The defaults are etcd's.
struct ConnectionOptions {
  // A client is disconnected after three PINGs in a row that each follow the previous one sooner
  // than this, with no response in between.
  Micros ping_interval_min = 5 * kSecond;
  // The server pings a client that has been silent for the interval, and disconnects it if it stays
  // silent for the timeout. If either is 0, the server sends no keep-alive pings.
  Micros keepalive_interval = 2 * 3600 * kSecond;
  Micros keepalive_timeout = 20 * kSecond;
  // Caps the announced stream limit, long-lived calls included. At least 1.
  std::uint32_t streams_cap = UINT32_MAX;
  // At this age, give or take 10%, an HTTP/2 or HTTP/1.x client is asked to reconnect. 0: never.
  Micros age_max = 0;
  // This much later, its remaining streams end as they do at shutdown. 0: never.
  Micros age_grace = 0;

  bool pings_clients() const { return keepalive_interval > 0 && keepalive_timeout > 0; }
};

}  // namespace coppice::rpc
