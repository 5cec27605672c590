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
#include <tuple>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "absl/functional/any_invocable.h"
#include "common/auth/settings.h"
#include "common/io/activity.h"
#include "common/io/fair_order.h"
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
    std::function<bool()> awaited;              // false: the waiter may be dropped
    absl::AnyInvocable<void(bool valid)> done;  // never called from within Add
  };

  // Without `offload`, Find checks every signature itself.
  JwtVerifier(io::Loop& loop, const auth::Settings& settings, Offload offload);
  ~JwtVerifier();
  JwtVerifier(const JwtVerifier&) = delete;
  JwtVerifier& operator=(const JwtVerifier&) = delete;

  bool has_keys() const { return !keys_.empty(); }
  // Returns whether the token has a valid signature, or nothing if that takes an Add.
  std::optional<bool> Find(std::string_view token);
  // While the queue is long, only clients that have little in it may add more.
  bool HasCapacity(const io::Origin& client) const;
  void Add(std::string_view token, const io::Origin& client, Waiter waiter);

 private:
  using Client = std::tuple<std::uint64_t, std::uint64_t, std::uint16_t>;
  struct Queued {
    Waiter waiter;
    Client client;
    std::size_t bytes = 0;
    bool valid = false;
  };
  struct Check {
    std::string token;
    bool valid = false;
  };
  struct Cache {
    absl::flat_hash_set<std::string> tokens;
    std::size_t bytes = 0;
  };

  void Remember(std::string_view token, bool valid);
  void StartBatch();
  void Finish(const Check& check);
  void ReleaseSome();

  io::Loop& loop_;
  std::vector<std::shared_ptr<const auth::Jwt>> keys_;
  const Offload offload_;
  Cache valid_;
  Cache invalid_;  // separate, so that forged tokens evict no valid ones
  absl::flat_hash_map<std::string, std::vector<Queued>> waiting_;  // by token
  io::FairOrder order_;
  std::multimap<std::int64_t, std::string> unstarted_;  // tokens, by their place in order_
  bool working_ = false;
  std::deque<Queued> finished_;
  io::Loop::TimerId timer_ = 0;
  std::size_t bytes_ = 0;  // of all in waiting_ and finished_
  std::map<Client, std::size_t> client_bytes_;
};

}  // namespace coppice::api
