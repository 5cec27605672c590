#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "etcd/kv.pb.h"

// What a program sees of a cache (docs/reference/cpp-client.md).

namespace coppice::client {

// CacheChange has the events of one revision, or says that the cache's contents were replaced.
struct CacheChange {
  Revision revision = 0;  // 0: the cache was emptied
  std::vector<mvccpb::Event> events{};
  bool reloaded = false;  // there are no events; read the prefix again
};

struct CacheOptions {
  std::string prefix{};  // empty: all keys
  // A healthy cache keeps its proven staleness below this. It is clamped to between 5 ms and 1 h.
  Micros max_age = kSecond;
  std::size_t bytes_max = 64U << 20;
  // Runs on a thread of its own, in order, after the change is readable. It may call the client,
  // but must not destroy it. If it falls `bytes_max` behind, one reload replaces its backlog.
  std::function<void(const CacheChange&)> on_change{};
};

struct CacheStats {
  std::uint64_t hits = 0;
  std::uint64_t misses = 0;     // bounded and serializable reads that went to a server
  std::uint64_t lists = 0;      // how often it has loaded its prefix
  std::optional<Micros> age{};  // the proven staleness; nothing while it is not loaded
  std::size_t bytes = 0;
  Status error{};  // the latest failure, until the next proof
};

}  // namespace coppice::client
