#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string_view>

#include "common/base/budget.h"
#include "common/base/memory_plan.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::metrics {
class Registry;
}

namespace coppice::mvcc {

constexpr std::string_view kNoWatchMemory =
    "etcdserver: too many watches for the server's --memory-limit";

// The heap memory that one copy of the range's keys takes.
std::size_t KeyBytesOf(const KeyRange& range);

// WatchMemory accounts for a process's watch streams, watchers and subscriptions, and decides
// whether a new one fits (ADR 0042). They may take what the data and the clients' budget do not use
// now. They are not charged to that budget, so watches at their limit delay no request. Nothing
// that was admitted is taken back. Sizes are in bytes. Thread: any.
class WatchMemory {
 public:
  // Claim says how much of the reserve a new watcher may use, so that others' leaks spare it.
  enum class Claim : std::uint8_t {
    kMany,     // none
    kResumed,  // most: a proxy's subscription that may have watchers already
    kFew,      // all: its stream or proxy has fewer than kFewWatchers
  };
  static constexpr std::size_t kFewWatchers = 128;

  // Charge is what one owner holds, until it is destroyed. Thread: one.
  class Charge {
   public:
    // Without `memory`, nothing is counted.
    explicit Charge(const WatchMemory* memory, std::size_t bytes = 0) {
      if (memory != nullptr) held_ = Held(memory->held_);
      Add(bytes);
    }
    void Add(std::size_t bytes) { held_.Force(held_.bytes() + bytes); }
    void Remove(std::size_t bytes) { held_.Force(held_.bytes() - bytes); }

   private:
    Held held_;
  };

  // `held` sums the charges. Both budgets outlive this and its charges. `data` returns what the
  // store's index and values take, and is empty at a proxy.
  WatchMemory(Budget& held, const Budget& clients, const MemoryPlan& plan,
              std::function<std::uint64_t()> data = {});

  // Whether a watcher with keys of `key_bytes` may be added.
  bool Admits(std::size_t key_bytes, Claim claim) const;
  // Claim::kMany stops a little below this limit, and the other claims may exceed it.
  std::uint64_t limit() const;
  std::uint64_t left() const;
  void AddMetrics(metrics::Registry& registry) const;

 private:
  Budget& held_;
  const Budget& clients_;
  const MemoryPlan plan_;
  const std::function<std::uint64_t()> data_;
};

}  // namespace coppice::mvcc
