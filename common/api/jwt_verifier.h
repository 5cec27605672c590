#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/functional/any_invocable.h"
#include "common/auth/settings.h"
#include "common/io/activity.h"
#include "common/io/fair_queue.h"
#include "common/io/loop.h"

namespace coppice::api {

// JwtVerifier checks the signatures of JWTs against this node's keys, and caches the results. A
// public-key check takes up to milliseconds and needs no login, so it runs on a worker thread.
// Clients take turns, and callers with the same token share one check. Thread: its loop's.
class JwtVerifier {
 public:
  // Runs `work` on a worker thread and then `done` on the loop, unless it was destroyed meanwhile.
  using Offload = std::function<void(std::function<void()> work, std::function<void()> done)>;
  struct Waiter {
    std::function<bool()> awaited;  // false: the waiter may be dropped
    // Gets nothing if a full queue has evicted the waiter. Never called from within Add.
    absl::AnyInvocable<void(std::optional<bool> valid)> done;
  };

  // Without `offload`, Find checks every signature itself.
  JwtVerifier(io::Loop& loop, const auth::Settings& settings, Offload offload);
  ~JwtVerifier();
  JwtVerifier(const JwtVerifier&) = delete;
  JwtVerifier& operator=(const JwtVerifier&) = delete;

  bool has_keys() const { return !keys_.empty(); }
  // Returns whether the token has a valid signature, or nothing if that takes an Add.
  std::optional<bool> Find(std::string_view token);
  void Add(std::string_view token, const io::Origin& client, Waiter waiter);

 private:
  using Tokens = std::multimap<std::string, std::uint64_t>;
  struct Queued {
    Waiter waiter;
    Tokens::iterator token;
  };
  struct Cache {
    absl::flat_hash_set<std::string> tokens;
    std::size_t bytes = 0;
  };

  void Remember(std::string_view token, bool valid);
  void StartBatch();
  void Finish(Waiter waiter, std::optional<bool> valid);
  void FinishBatch(const std::map<std::string, bool>& verdicts);
  void ReleaseSome();

  io::Loop& loop_;
  std::vector<std::shared_ptr<const auth::Jwt>> keys_;
  const Offload offload_;
  Cache valid_;
  Cache invalid_;  // separate, so that forged tokens evict no valid ones
  io::FairQueue<Queued> queue_;
  std::uint64_t last_id_ = 0;
  Tokens tokens_;                                         // of queue_, with the IDs
  std::vector<std::pair<Waiter, std::string>> checking_;  // with their tokens
  std::deque<std::pair<Waiter, std::optional<bool>>> finished_;
  io::Loop::TimerId timer_ = 0;
};

}  // namespace coppice::api
