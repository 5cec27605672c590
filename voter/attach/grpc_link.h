#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/io/stream_filter.h"
#include "common/process/host.h"
#include "voter/attach/link.h"

namespace coppice::attach {

// EtcdAddresses says how to reach the members of a real etcd.
struct EtcdAddresses {
  std::vector<api::Url> urls;
  io::MakeStreamFilter grpc_tls;  // for URLs with TLS
  io::MakeStreamFilter http_tls;
  std::string download_directory;
};

// Returns a Link to urls[endpoint] over gRPC. `host` outlives it.
std::unique_ptr<Link> MakeGrpcLink(process::Host& host, io::Loop& loop,
                                   const EtcdAddresses& addresses, std::size_t endpoint,
                                   Link::Sink sink);

}  // namespace coppice::attach
