#pragma once

#include <atomic>
#include <cstddef>
#include <utility>

#include "common/base/byte_semaphore.h"

namespace coppice {

// Budget counts what clients make a process hold, in bytes, against a limit. Thread: any.
class Budget {
 public:
  // Large messages queue for a pool before they take memory. A pool ignores the rest of the
  // budget, so they make progress even if connections have used that up. The holder of one pool
  // may wait for a later one, but never the reverse.
  enum class Pool {
    kReceiving,  // incomplete requests that could not grow step by step (rpc::Upload)
    kWorking,    // complete requests, until they are answered
    kSending,    // the buffers between a response's source and its reader
    kWhole,      // responses that are built in full before they are sent
  };

  // Inbound has the sums that rpc::Upload and rpc::ReceiveWindows keep across all loops.
  struct Inbound {
    std::atomic<std::size_t> step_bytes{0};     // granted to incomplete requests, step by step
    std::atomic<std::size_t> delayed_bytes{0};  // of requests that have left the working pool
    std::atomic<std::size_t> idle_credit{0};    // in the windows of idle connections
    std::atomic<std::size_t> senders{0};        // connections that are not idle
  };

  explicit Budget(std::size_t limit) { SetLimit(limit); }
  Budget(const Budget&) = delete;
  Budget& operator=(const Budget&) = delete;

  // What is taken stays so, even beyond the new limit. Thread: one at a time.
  void SetLimit(std::size_t limit) {
    limit_.store(limit, std::memory_order_relaxed);
    receiving_.SetLimit(limit / 8);
    working_.SetLimit(limit / 2);
    sending_.SetLimit(limit / 2);
    whole_.SetLimit(limit / 2);
  }

  // False, and nothing is taken, if `bytes` more would pass the limit.
  [[nodiscard]] bool Take(std::size_t bytes) {
    const std::size_t most = limit();
    std::size_t used = used_.load(std::memory_order_relaxed);
    do {
      if (bytes > most || used > most - bytes) return false;
    } while (!used_.compare_exchange_weak(used, used + bytes, std::memory_order_relaxed));
    return true;
  }
  // Counts what is held already and cannot be refused; this may pass the limit.
  void Add(std::size_t bytes) { used_.fetch_add(bytes, std::memory_order_relaxed); }
  void Return(std::size_t bytes) { used_.fetch_sub(bytes, std::memory_order_relaxed); }

  std::size_t left() const {
    const std::size_t used = used_.load(std::memory_order_relaxed);
    const std::size_t most = limit();
    return used < most ? most - used : 0;
  }
  std::size_t used() const { return used_.load(std::memory_order_relaxed); }
  std::size_t limit() const { return limit_.load(std::memory_order_relaxed); }

  ByteSemaphore& pool(Pool which) {
    if (which == Pool::kReceiving) return receiving_;
    if (which == Pool::kWorking) return working_;
    return which == Pool::kSending ? sending_ : whole_;
  }
  std::size_t waiting() const { return sending_.waiting() + whole_.waiting(); }  // responses
  std::size_t waiting_requests() const { return receiving_.waiting() + working_.waiting(); }
  Inbound& inbound() { return inbound_; }

 private:
  std::atomic<std::size_t> limit_{0};
  std::atomic<std::size_t> used_{0};
  Inbound inbound_;
  ByteSemaphore receiving_{0};
  ByteSemaphore working_{0};
  ByteSemaphore sending_{0};
  ByteSemaphore whole_{0};
};

// Held is a part of a budget that its owner has taken; it is returned when the owner dies.
// Thread: one.
class Held {
 public:
  Held() = default;
  explicit Held(Budget& budget) : budget_(&budget) {}
  Held(Held&& other) noexcept : budget_(other.budget_), bytes_(std::exchange(other.bytes_, 0)) {}
  Held& operator=(Held&& other) noexcept {
    Clear();
    budget_ = other.budget_;
    bytes_ = std::exchange(other.bytes_, 0);
    return *this;
  }
  ~Held() { Clear(); }

  // Takes or returns what `bytes` in all needs. False, and nothing changes, if the budget has too
  // little left. Without a budget there is no limit.
  [[nodiscard]] bool Resize(std::size_t bytes) {
    if (budget_ != nullptr) {
      if (bytes > bytes_ && !budget_->Take(bytes - bytes_)) return false;
      if (bytes < bytes_) budget_->Return(bytes_ - bytes);
    }
    bytes_ = bytes;
    return true;
  }
  // As Resize, but may pass the limit.
  void Force(std::size_t bytes) {
    if (budget_ != nullptr) budget_->Add(bytes - bytes_);  // modulo 2^64
    bytes_ = bytes;
  }
  void Clear() { (void)Resize(0); }
  std::size_t bytes() const { return bytes_; }

 private:
  Budget* budget_ = nullptr;
  std::size_t bytes_ = 0;
};

}  // namespace coppice
