#pragma once

#include <cstddef>
#include <deque>
#include <utility>

#include "client/cache_contents.h"
#include "client/cache_options.h"

namespace coppice::client {

// CacheBacklog queues the changes that a cache's callback has not seen yet. Beyond its limit, one
// reload stands for all of them. Pure.
class CacheBacklog {
 public:
  explicit CacheBacklog(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  void Push(CacheChange change) {
    if (!changes_.empty() && bytes_ + BytesOf(change) > bytes_max_) {
      changes_.clear();
      bytes_ = 0;
      change = {.revision = change.revision, .reloaded = true};
    }
    bytes_ += BytesOf(change);
    changes_.push_back(std::move(change));
  }
  // Requires !empty().
  CacheChange Pop() {
    CacheChange change = std::move(changes_.front());
    changes_.pop_front();
    bytes_ -= BytesOf(change);
    return change;
  }
  bool empty() const { return changes_.empty(); }

 private:
  static std::size_t BytesOf(const CacheChange& change) {
    std::size_t bytes = sizeof(change);
    for (const mvccpb::Event& event : change.events) bytes += CacheContents::BytesOf(event.kv());
    return bytes;
  }

  const std::size_t bytes_max_;
  std::deque<CacheChange> changes_;
  std::size_t bytes_ = 0;
};

}  // namespace coppice::client
