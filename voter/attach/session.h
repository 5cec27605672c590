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
        calls(context, options, on.link, on.endpoint),
        barrier(context, calls),
        check(context, calls, barrier, on, own_cluster),
        inspector(context, calls, barrier, store, check),
        users(context, calls),
        monitor(context, calls, endpoint),
        fence(context, calls, barrier, check.members(), own_cluster) {}

  // Whether writes and lease calls may rely on this member, and whether reads may too.
  bool relays() const { return check.passed() && users.fresh() && calls.failure().empty(); }
  bool usable() const { return relays() && copier.has_value() && connection.continuous; }

  Connection& connection;
  const std::size_t endpoint;
  Calls calls;
  Barrier barrier;
  MemberCheck check;
  Inspector inspector;
  Users users;
  Monitor monitor;
  Fence fence;
  std::optional<Copier> copier;  // once it relays and has a mark, unless a load has just failed
};

}  // namespace coppice::attach
