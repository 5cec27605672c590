#pragma once

#include <memory>
#include <vector>

#include "common/api/lock/arena.h"
#include "common/api/stream_handler.h"

namespace coppice::api {

// LockService has etcd's v3lock and v3election services, as clients without a library of their own
// use them. It works the same on every tier, by requests to that tier's node: whoever waits for a
// lock at a proxy goes on waiting there while leaders and learners change.
// Thread: one loop's. Outlives the server; the arena outlives it.
class LockService {
 public:
  explicit LockService(Arena arena);
  ~LockService();
  // For the edge.
  std::vector<StreamMethod> methods() const;

 private:
  template <typename Request>
  class Contest;
  class Exchange;
  class Observe;

  Arena arena_;
  std::vector<std::pair<Method, std::unique_ptr<StreamHandler>>> handlers_;
};

}  // namespace coppice::api
