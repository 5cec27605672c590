#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/api/node.h"
#include "common/api/own_request.h"
#include "common/io/loop.h"
#include "proxy/grpc_proxy/resolver_lease.h"

namespace coppice::proxy {

// ResolverEntry publishes the proxy's address for etcd's gRPC naming resolver, in the key and the
// JSON that grpc-proxy writes (etcd's client/v3/naming/endpoints). Its calls are the cluster's own,
// so they need no user. It outlives `node`, whose destructor answers the call in flight.
// Thread: the loop's.
class ResolverEntry final : private api::OwnAnswers {
 public:
  struct Options {
    std::string prefix;  // with the namespace
    std::string address;
    std::string name;
    std::int64_t ttl_s = 0;
  };
  ResolverEntry(io::Loop& loop, api::Node& node, Options options);
  ~ResolverEntry();
  ResolverEntry(const ResolverEntry&) = delete;
  ResolverEntry& operator=(const ResolverEntry&) = delete;

  // Begins to remove the entry.
  void Stop();
  // After Stop: calls `done` once the entry is gone, or is left to expire.
  void WhenStopped(std::function<void()> done);

 private:
  void OnAnswer(const Status& status, std::string_view response) override;
  void Send(ResolverLease::Call call);
  void OnTimer();
  void ArmTimer();

  io::Loop& loop_;
  api::Node& node_;
  const Options options_;
  const std::string key_;
  ResolverLease lease_;
  Status last_failure_;  // logged once
  std::function<void()> on_stopped_;
  io::Loop::TimerId timer_ = 0;
};

}  // namespace coppice::proxy
