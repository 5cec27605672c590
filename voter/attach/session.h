#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "voter/attach/copier.h"
#include "voter/attach/fence.h"
#include "voter/attach/inspector.h"
#include "voter/attach/monitor.h"
#include "voter/attach/users.h"

namespace coppice::attach {

// Session is all that belongs to one connection to one etcd member. Any failure ends it, and the
// next one starts from the applied state.
struct Session {
  Session(Context& context, const Options& options, const mvcc::Store& store,
          std::uint64_t own_cluster, std::size_t at)
      : endpoint(at),
        calls(context, options),
        barrier(context, calls),
        inspector(context, calls, barrier, store, own_cluster),
        users(context, calls),
        monitor(context, calls, at),
        fence(context, calls, own_cluster) {}

  // Whether clients' requests may rely on this member.
  bool usable() const { return copier.has_value() && users.fresh() && calls.failure().empty(); }

  const std::size_t endpoint;
  Calls calls;
  Barrier barrier;
  Inspector inspector;
  Users users;
  Monitor monitor;
  Fence fence;
  std::optional<Copier> copier;  // once the checks have passed and the users are copied
};

}  // namespace coppice::attach
