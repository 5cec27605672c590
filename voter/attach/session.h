#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "voter/attach/connections.h"
#include "voter/attach/copier.h"
#include "voter/attach/fence.h"
#include "voter/attach/inspector.h"
#include "voter/attach/monitor.h"
#include "voter/attach/users.h"

namespace coppice::attach {

// Session is the leader's use of one connection to follow etcd. Any failure ends it, and the
// next one starts from the applied state.
struct Session {
  Session(Context& context, const Options& options, const mvcc::Store& store,
          std::uint64_t own_cluster, Connection& on)
      : connection(on),
        endpoint(on.endpoint),
        calls(context, options, on.link),
        barrier(context, calls),
        inspector(context, calls, barrier, store, own_cluster),
        users(context, calls),
        monitor(context, calls, endpoint),
        fence(context, calls, barrier, inspector.member_ids(), own_cluster) {}

  // Whether writes and lease calls may rely on this member, and whether reads may too.
  bool relays() const { return users.fresh() && calls.failure().empty(); }
  bool usable() const { return relays() && copier.has_value(); }

  Connection& connection;
  const std::size_t endpoint;
  Calls calls;
  Barrier barrier;
  Inspector inspector;
  Users users;
  Monitor monitor;
  Fence fence;
  std::optional<Copier> copier;  // once it relays, unless a load has just failed
};

}  // namespace coppice::attach
