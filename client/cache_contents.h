#pragma once

#include <cstddef>
#include <set>
#include <string_view>

#include "etcd/rpc.pb.h"

namespace coppice::client {

// CacheContents holds keys in order, and answers ranges over them as a server would. Pure.
class CacheContents {
 public:
  void Put(mvccpb::KeyValue kv);
  void Apply(const mvccpb::Event& event);
  // Fills all of `reply` but its header. It ignores the request's revision.
  void Read(const etcdserverpb::RangeRequest& request, etcdserverpb::RangeResponse& reply) const;

  std::size_t bytes() const { return bytes_; }
  // What one key counts against a cache's limit.
  static std::size_t BytesOf(const mvccpb::KeyValue& kv);

 private:
  struct ByKey {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
    static std::string_view KeyOf(std::string_view key) { return key; }
    static std::string_view KeyOf(const mvccpb::KeyValue& kv) { return kv.key(); }
    bool operator()(const auto& a, const auto& b) const { return KeyOf(a) < KeyOf(b); }
  };

  void Erase(std::string_view key);

  std::set<mvccpb::KeyValue, ByKey> keys_;
  std::size_t bytes_ = 0;
};

}  // namespace coppice::client
