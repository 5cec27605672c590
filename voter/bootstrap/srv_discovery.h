#pragma once

#include "common/base/status.h"
#include "common/io/net/resolver.h"
#include "common/io/net/srv.h"
#include "common/process/srv_peers.h"
#include "voter/options.h"

// --discovery-srv: a new voter takes its initial cluster from DNS SRV records. Thread: main's.
namespace coppice::voter {

// Blocking look-ups, which tests replace. `addresses` is called from several threads at once.
struct NameService {
  process::SrvLookup srv = io::LookUpSrv;
  io::Resolver::Lookup addresses = io::ResolveBlocking;
};

// Returns `options` with one member in the initial cluster for each SRV record. This voter's is the
// one with the name, or else the address, of one of its advertised peer URLs. The others are called
// "HOST:PORT" until they register. A target that does not resolve yet stays a member: all founders
// must arrive at the same list. Blocks.
StatusOr<VoterOptions> WithSrvCluster(VoterOptions options, const NameService& names);

// Does so if --discovery-srv is set and this is the first start. Cancelled: a signal asked the
// process to stop meanwhile.
Status DiscoverCluster(VoterOptions& options);

}  // namespace coppice::voter
