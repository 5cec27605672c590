#pragma once

#include <memory>
#include <tuple>

#include "client/stubs.h"

namespace coppice::ctl {

using AdminStub = coppice::Admin::Stub;
using AuthStub = etcdserverpb::Auth::Stub;
using ClusterStub = etcdserverpb::Cluster::Stub;
using ElectionStub = v3electionpb::Election::Stub;
using KvStub = etcdserverpb::KV::Stub;
using LeaseStub = etcdserverpb::Lease::Stub;
using LockStub = v3lockpb::Lock::Stub;
using MaintenanceStub = etcdserverpb::Maintenance::Stub;

template <typename Stub, typename Request, typename Reply>
using UnaryMethod = grpc::Status (Stub::*)(grpc::ClientContext*, const Request&, Reply*);

// Returns the attempt that Client::Call and Session::Call take. It borrows `request`.
template <typename Stub, typename Request, typename Reply>
auto Unary(UnaryMethod<Stub, Request, Reply> method,
           const Request& request = Request::default_instance()) {
  return [method, &request](const client::Stubs& stubs, grpc::ClientContext& call, Reply& reply) {
    const auto all = std::tie(stubs.admin, stubs.auth, stubs.cluster, stubs.election, stubs.kv,
                              stubs.lease, stubs.lock, stubs.maintenance);
    return (*std::get<const std::unique_ptr<Stub>&>(all).*method)(&call, request, &reply);
  };
}

}  // namespace coppice::ctl
