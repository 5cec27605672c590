#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/api/node.h"
#include "common/api/stream_handler.h"
#include "common/base/listener_default.h"
#include "common/io/loop.h"
#include "common/load/rate_limits.h"

namespace coppice::api {

// RangeStream is etcd's KV/RangeStream: a range in chunks of about a MiB, all of the revision that
// was the newest as it began. The last chunk alone has a header, with that revision, and `more` and
// `count`. It asks the node for one page after the other, as fast as the client takes them, and so
// works the same on every tier. Thread: one loop's. Outlives the server.
class RangeStream final : public StreamHandler {
 public:
  // `listener_defaults`: as of the Edge. The first page is asked of `limited`, which may refuse it.
  // Later ones are asked of `node`, at the pace of `limits`, which may be null.
  RangeStream(io::Loop& loop, Node& limited, Node& node, std::shared_ptr<load::RateLimits> limits,
              std::vector<ListenerDefault> listener_defaults)
      : loop_(loop),
        limited_(limited),
        node_(node),
        limits_(std::move(limits)),
        listener_defaults_(std::move(listener_defaults)) {}

  void OnMessage(rpc::Call& call, std::string_view message) override;
  void OnDrained(rpc::Call& call) override;
  void OnDone(rpc::Call& call) override;

 private:
  class Pages;

  io::Loop& loop_;
  Node& limited_;
  Node& node_;
  load::LimitsView limits_;
  const std::vector<ListenerDefault> listener_defaults_;
};

}  // namespace coppice::api
