#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

#include "common/base/time.h"
#include "coppice.grpc.pb.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "etcd/rpc.grpc.pb.h"

namespace coppice::client {

// How endpoints are connected to: https:// ones by TLS, http:// ones without; others as `always`
// says. PEM itself, not names of files.
struct Tls {
  bool always = false;
  std::string authorities{};  // who has signed servers' certificates; empty: the machine's
  std::string certificate{};  // this client's; empty: none
  std::string key{};
  bool check_servers = true;
};

// The connection to one endpoint. Thread: any. Connects when it is first used.
struct Stubs {
  explicit Stubs(std::string address, const Tls& tls = {});

  // Whether it is connected, after `patience` at most; false within 20 ms where it is refused.
  bool Connected(Micros patience) const;
  bool connected_now() const { return channel->GetState(false) == GRPC_CHANNEL_READY; }

  std::string endpoint;  // as given: host:port, http://host:port or https://host:port
  std::shared_ptr<grpc::Channel> channel;
  std::unique_ptr<etcdserverpb::KV::Stub> kv;
  std::unique_ptr<etcdserverpb::Watch::Stub> watch;
  std::unique_ptr<etcdserverpb::Lease::Stub> lease;
  std::unique_ptr<v3lockpb::Lock::Stub> lock;
  std::unique_ptr<v3electionpb::Election::Stub> election;
  std::unique_ptr<etcdserverpb::Cluster::Stub> cluster;
  std::unique_ptr<etcdserverpb::Maintenance::Stub> maintenance;
  std::unique_ptr<coppice::Admin::Stub> admin;
  std::unique_ptr<etcdserverpb::Auth::Stub> auth;
};

}  // namespace coppice::client
