#pragma once

#include <memory>
#include <vector>

#include "common/api/urls.h"
#include "common/base/node_role.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// UpstreamCheck logs one error for each --upstream URL that is a client port, whether Coppice's or
// etcd's, and with or without TLS.
//
// A failed handshake does not reveal that: such a port may stay silent, close the connection or
// reject the peer certificate. So the check sends each address a Hello, and if none comes back, it
// tests whether the address speaks HTTP. It retries until it knows. It has its own thread, which
// ends when all addresses are known. Thread: main's.
class UpstreamCheck {
 public:
  UpstreamCheck(const CommonFlags& flags, NodeRole role, const std::vector<api::Url>& upstreams);
  ~UpstreamCheck();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::process
